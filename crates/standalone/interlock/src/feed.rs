//! Follows the cluster's events and turns them into hints that something may have changed. If the stream ends, it is
//! reopened. That is a hint too, since events may have been missed.

use std::time::Duration;

use http_body_util::BodyExt as _;
use serde_json::Value;
use swarm_base::Backoff;
use tokio::sync::mpsc;

use crate::client::{Client, ClientError};

/// The delay before the stream is reopened. It doubles each time, up to `RETRY_MAX`.
const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// A stream that is silent for this long may have lost its other end.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The longest event that is accepted.
const EVENT_BYTES_MAX: usize = 1 << 20;
/// Events that never change which containers run, or where.
const IDLE_TYPES: [&str; 6] = ["image", "volume", "plugin", "builder", "secret", "config"];
const IDLE_ACTIONS: [&str; 12] = [
    "top",
    "resize",
    "attach",
    "detach",
    "copy",
    "export",
    "commit",
    "create",
    "archive-path",
    "extract-to-dir",
    "update",
    "oom",
];

/// Follows events until it is dropped; `hints` needs a capacity of one.
pub(crate) async fn follow(client: Client, hints: mpsc::Sender<()>) {
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    loop {
        match stream(&client, &hints, &mut backoff).await {
            Ok(()) => tracing::debug!("the event stream ended, reopening it"),
            // Logs an outage once.
            Err(error) if backoff.is_fresh() => {
                tracing::error!("event stream failed, will retry: {}", error.with_causes());
            }
            Err(error) => tracing::debug!("no event stream yet: {}", error.with_causes()),
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

async fn stream(
    client: &Client,
    hints: &mpsc::Sender<()>,
    backoff: &mut Backoff,
) -> Result<(), ClientError> {
    let mut body = client.stream("/events").await?;
    backoff.reset();
    tracing::debug!("listening to events");
    // If the channel is full, a hint is pending already.
    let _ = hints.try_send(());
    let mut buffer = Vec::new();
    while let Ok(Some(frame)) = tokio::time::timeout(SILENCE_MAX, body.frame()).await {
        let frame = frame.map_err(|error| client.broken(error))?;
        let Some(data) = frame.data_ref() else { continue };
        buffer.extend_from_slice(data);
        if take(&mut buffer) {
            let _ = hints.try_send(());
        }
    }
    Ok(())
}

/// Takes complete events from the buffer. Returns whether any of them matters.
fn take(buffer: &mut Vec<u8>) -> bool {
    let mut events = serde_json::Deserializer::from_slice(buffer).into_iter::<Value>();
    let mut is_relevant = false;
    let mut used = 0;
    let is_invalid = loop {
        match events.next() {
            Some(Ok(event)) => is_relevant |= matters(&event),
            Some(Err(error)) => break !error.is_eof(),
            None => break false,
        }
        used = events.byte_offset();
    };
    buffer.drain(..used);
    if is_invalid || buffer.len() > EVENT_BYTES_MAX {
        // The invalid or oversized event may have been relevant.
        buffer.clear();
        return true;
    }
    is_relevant
}

fn matters(event: &Value) -> bool {
    let text = |name: &str| event[name].as_str().unwrap_or_default();
    // Engines before 1.10 have `status` only.
    let action = if text("Action").is_empty() { text("status") } else { text("Action") };
    let is_idle = IDLE_TYPES.contains(&text("Type"))
        || action.starts_with("exec_")
        || IDLE_ACTIONS.contains(&action) && ["", "container"].contains(&text("Type"));
    !is_idle
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_relevant_events_from_others() {
        for (text, expect, left) in [
            (r#"{"status":"start","Type":"container","Action":"start"}"#, true, ""),
            (r#"{"status":"die"}"#, true, ""),
            (r#"{"Type":"swarm","Action":"engine_disconnect"}"#, true, ""),
            (r#"{"Type":"service","Action":"update"}"#, true, ""),
            (r#"{"Type":"container","Action":"exec_create: sh -c x"}"#, false, ""),
            (r#"{"Type":"container","Action":"create"}"#, false, ""),
            (r#"{"Type":"image","Action":"pull"}"#, false, ""),
            ("{\"status\":\"top\"}\n{\"status\":\"stop\"}\n{\"sta", true, "{\"sta"),
            ("{\"sta", false, "{\"sta"),
            ("not JSON {}", true, ""),
        ] {
            let mut buffer = text.as_bytes().to_vec();
            assert_eq!(take(&mut buffer), expect, "{text}");
            assert_eq!(String::from_utf8_lossy(&buffer).trim(), left, "{text}");
        }
    }
}

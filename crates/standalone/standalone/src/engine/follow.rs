//! Follows the event stream of one engine: reads what each event says has changed, then publishes the event.
//!
//! A broken stream resumes at its last event.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::StreamExt as _;
use http::{Method, Request};
use serde_json::Value;
use tokio::time::Instant;
use tokio_util::codec::{FramedRead, LinesCodec};

use super::events::{EventHub, nanoseconds};
use super::read::{
    Depth, read_all, read_changing_container, read_container, read_images, read_networks,
    read_volumes, refresh_specs, was_restarted,
};
use super::{Engine, EngineError, Verbatim};

/// Delay before a stream that ended is opened again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum length of an event.
pub(crate) const EVENT_BYTES_MAX: usize = 64 << 10;
/// Events beyond this rate are delayed, so that one engine does not hold up the others.
const EVENTS_PER_SECOND_MAX: u32 = 2000;
/// Number of events to remember for one nanosecond. No engine has that many.
const TOLD_MAX: usize = 64;
/// Events that name a container but do not change it.
const IDLE_ACTIONS: [&str; 11] = [
    "top",
    "resize",
    "export",
    "exec_create",
    "exec_start",
    "exec_detach",
    "attach",
    "detach",
    "extract-to-dir",
    "copy",
    "archive-path",
];

/// Position in the event stream. A resumed stream repeats events of this very moment that may be published already.
#[derive(Debug)]
struct Mark {
    at: u64,
    told: BTreeSet<String>,
}

impl Mark {
    /// Returns whether the event is new, and marks it as seen.
    fn is_new(&mut self, event: &Value, text: &str) -> bool {
        let at = nanoseconds(event);
        if at > self.at {
            (self.at, self.told) = (at, BTreeSet::new());
        }
        if self.told.len() >= TOLD_MAX {
            self.told.clear();
        }
        at < self.at || self.told.insert(text.to_owned())
    }
}

/// Follows the events until another engine answers at the address; `since` is in nanoseconds of the engine's clock.
pub(super) async fn follow(engine: &Arc<Engine>, events: &EventHub, since: u64) {
    let mut mark = Mark { at: since, told: BTreeSet::new() };
    loop {
        let error = match stream(engine, events, &mut mark).await {
            Err(EngineError::Replaced { .. }) => return,
            Err(error) => error,
            Ok(()) => EngineError::Unreachable {
                addr: engine.addr().to_owned(),
                problem: "the stream of events ended".to_owned(),
            },
        };
        tracing::error!(
            name = engine.name(), id = engine.id(), %error,
            "error monitoring events, will restart"
        );
        engine.note::<()>(&Err(error));
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn stream(
    engine: &Arc<Engine>,
    events: &EventHub,
    mark: &mut Mark,
) -> Result<(), EngineError> {
    let target = engine.target();
    let since = format!("{}.{:09}", mark.at / 1_000_000_000, mark.at % 1_000_000_000);
    let mut request = Request::new(Body::empty());
    *request.method_mut() = Method::GET;
    let uri = format!("/events?since={since}").parse();
    *request.uri_mut() = uri.map_err(|error| target.nonsense(error))?;
    let response = target.send(request).await?;
    if !response.status().is_success() {
        return Err(target.refusal(response).await);
    }
    // A restarted engine does not remember events from before the restart.
    if was_restarted(engine, &engine.picture().bridge).await? {
        read_all(engine, Depth::Full).await?;
    }
    let body = Body::new(response.into_body()).into_data_stream();
    let body = body.map(|chunk| chunk.map_err(std::io::Error::other));
    let reader = tokio_util::io::StreamReader::new(body);
    let mut lines = FramedRead::new(reader, LinesCodec::new_with_max_length(EVENT_BYTES_MAX));
    let mut begin = Instant::now();
    let mut taken = 0;
    while let Some(line) = lines.next().await {
        let line = line.map_err(|error| match error {
            tokio_util::codec::LinesCodecError::MaxLineLengthExceeded => {
                target.nonsense("an event is larger than any event is")
            }
            tokio_util::codec::LinesCodecError::Io(error) => EngineError::Unreachable {
                addr: engine.addr().to_owned(),
                problem: error.to_string(),
            },
        })?;
        if line.trim().is_empty() {
            continue;
        }
        let event: Value = serde_json::from_str(&line).map_err(|error| target.nonsense(error))?;
        taken += 1;
        if taken >= EVENTS_PER_SECOND_MAX {
            tokio::time::sleep_until(begin + Duration::from_secs(1)).await;
            (begin, taken) = (Instant::now(), 0);
        }
        if mark.is_new(&event, &line) {
            take(engine, &event).await?;
            engine.tell(events, Verbatim::new(event, &line), line.len());
        }
    }
    Ok(())
}

/// Reads what an event says has changed. What can't be read is left to the next refresh.
async fn take(engine: &Engine, event: &Value) -> Result<(), EngineError> {
    let action = event["Action"].as_str().unwrap_or_default();
    let action = action.split(':').next().unwrap_or_default();
    let id = event["Actor"]["ID"].as_str().unwrap_or_default();
    let read = match event["Type"].as_str().unwrap_or_default() {
        "container" if IDLE_ACTIONS.contains(&action) => Ok(()),
        "container" if ["pause", "unpause"].contains(&action) => {
            read_changing_container(engine, id).await
        }
        "container" => match read_container(engine, id).await {
            Ok(()) if action == "commit" => read_images(engine).await,
            read => read,
        },
        "image" => read_images(engine).await,
        "network" => {
            match (read_networks(engine).await, &event["Actor"]["Attributes"]["container"]) {
                (Ok(()), Value::String(id)) => read_changing_container(engine, id).await,
                (read, _) => read,
            }
        }
        "volume" => read_volumes(engine).await,
        "daemon" => refresh_specs(engine).await,
        _ => Ok(()),
    };
    if read.as_ref().is_err_and(EngineError::is_connection) {
        engine.change(|picture| picture.is_stale = true);
    }
    match read {
        Err(error @ (EngineError::Unreachable { .. } | EngineError::Replaced { .. })) => Err(error),
        Err(error) => {
            tracing::error!(addr = engine.addr(), action, id, %error, "a change could not be read");
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, Ordering};

    use serde_json::json;

    use super::*;
    use crate::hostile::{Answer, engine, honest, manager, names, wait_for};

    #[tokio::test]
    async fn a_change_is_seen_though_its_event_precedes_the_list() {
        const BEFORE: u8 = 0;
        const LOCKED: u8 = 1;
        const DONE: u8 = 2;
        let id = format!("{:0<64}", "n");
        for event in [
            json!({"Type": "network", "Action": "connect", "Actor": {"Attributes": {"container": id}}}),
            json!({"Type": "container", "Action": "pause", "Actor": {"ID": id}}),
        ] {
            let stream: &str = format!("HTTP/1.1 200 OK\r\n\r\n{event}\n").leak();
            let stage = AtomicU8::new(BEFORE);
            let changed = json!([{"Id": id, "Names": ["/changed"], "State": "running"}]);
            let (addr, _) = engine(move |path| match stage.load(Ordering::SeqCst) {
                BEFORE if path.starts_with("/events") => {
                    stage.store(LOCKED, Ordering::SeqCst);
                    Answer::Endless(stream, "")
                }
                // The periodic refresh must not make up for the event.
                LOCKED | DONE if path == "/containers/json?all=1" => Answer::Hang,
                DONE if path.starts_with("/containers/json") => Answer::Json(changed.clone()),
                // An inspection returns when the change is complete.
                LOCKED if path.starts_with("/containers/n") => {
                    stage.store(DONE, Ordering::SeqCst);
                    honest("n", path)
                }
                _ => honest("n", path),
            })
            .await;
            let manager = manager(&[&addr]);
            let is_seen = async || (names(&manager).await == ["/n/changed"]).then_some(());
            wait_for(&event.to_string(), is_seen).await;
        }
    }

    #[test]
    fn a_stream_that_is_taken_up_tells_nothing_twice() {
        let mut mark = Mark { at: 5, told: BTreeSet::new() };
        let mut is_new = |at: u64, text: &str| mark.is_new(&json!({"timeNano": at}), text);
        for (at, text, expect) in [
            (5, "a", true),
            (7, "b", true),
            (7, "c", true),
            // Resumed at 7.
            (7, "b", false),
            (7, "c", false),
            (7, "d", true),
            (8, "b", true),
            // The clock was set back.
            (6, "e", true),
        ] {
            assert_eq!(is_new(at, text), expect, "{at} {text}");
        }
    }
}

//! The end of a `POST /build` response, and the parameter `q`.

use std::collections::VecDeque;

use futures::{Stream, StreamExt as _, stream};
use serde_json::{Value, json};
use swarm_api::engine_backend::ProgressStream;
use swarm_builder::Failure;
use swarm_image::Reference;

/// How much of its output a quiet build keeps, to show it if it fails.
const QUIET_BYTES_MAX: usize = 1 << 20;
/// The digits of a short ID.
const SHORT_ID: usize = 12;

/// Appends the last lines, or the error. A quiet build shows its other lines only before an error.
pub(super) fn join(
    lines: impl Stream<Item = Value> + Send + 'static,
    end: impl Future<Output = Result<Vec<Value>, Value>> + Send + 'static,
    is_quiet: bool,
) -> ProgressStream {
    if !is_quiet {
        let end = async { stream::iter(end.await.unwrap_or_else(|error| vec![error])) };
        return lines.chain(stream::once(end).flatten()).boxed();
    }
    let all = async {
        let mut lines = std::pin::pin!(lines);
        let mut kept = VecDeque::new();
        let mut kept_bytes = 0;
        while let Some(line) = lines.next().await {
            let bytes = line.to_string().len();
            kept_bytes += bytes;
            kept.push_back((line, bytes));
            while kept_bytes > QUIET_BYTES_MAX
                && let Some((_, bytes)) = kept.pop_front()
            {
                kept_bytes -= bytes;
            }
        }
        let failed = |error| kept.into_iter().map(|(line, _)| line).chain([error]).collect();
        stream::iter(end.await.unwrap_or_else(failed))
    };
    stream::once(all).flatten().boxed()
}

/// Clients read the image's ID from these lines.
pub(super) fn success(
    id: Option<String>,
    names: &[Reference],
    is_buildkit: bool,
    is_quiet: bool,
) -> Vec<Value> {
    let Some(id) = id else { return Vec::new() };
    if is_quiet {
        return vec![text(format!("{id}\n"))];
    }
    if is_buildkit {
        return vec![json!({ "id": "moby.image.id", "aux": { "ID": id } })];
    }
    let short: String = id.trim_start_matches("sha256:").chars().take(SHORT_ID).collect();
    let mut lines = vec![
        text(format!(" ---> {short}\n")),
        json!({ "aux": { "ID": id } }),
        text(format!("Successfully built {short}\n")),
    ];
    lines.extend(
        names.iter().map(|name| text(format!("Successfully tagged {}\n", name.familiar()))),
    );
    lines
}

/// The command line exits with the code of a classic build's failed step.
pub(super) fn failure(failure: &Failure, is_buildkit: bool) -> Value {
    let message = message(failure, is_buildkit);
    let mut line = json!({ "errorDetail": { "message": message }, "error": message });
    if let (Some((_, code)), false) = (&failure.exit, is_buildkit) {
        line["errorDetail"]["code"] = json!(code);
    }
    line
}

/// These clients print no excerpt of the Dockerfile, so the message has the line.
pub(super) fn message(failure: &Failure, is_buildkit: bool) -> String {
    let message = failure.to_string();
    match (&failure.exit, &failure.location) {
        (Some((command, code)), _) if !is_buildkit => {
            format!("The command '{}' returned a non-zero code: {code}", command.join(" "))
        }
        (None, Some(at)) if !message.contains(&format!("line {}", at.lines.start())) => {
            format!("{}:{}: {message}", at.file, at.lines.start())
        }
        _ => message,
    }
}

pub(super) fn text(text: impl Into<String>) -> Value {
    json!({ "stream": text.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_quiet_build_shows_its_last_output_only_if_it_fails() {
        let lines = || stream::iter([text("x".repeat(QUIET_BYTES_MAX)), text("last")]);
        let passed = join(lines(), async { Ok(vec![text("id")]) }, true);
        assert_eq!(passed.collect::<Vec<_>>().await, [text("id")]);
        let failed = join(lines(), async { Err(text("error")) }, true);
        assert_eq!(failed.collect::<Vec<_>>().await, [text("last"), text("error")]);
    }
}

//! Copies HAProxy's output to our log.

use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use tokio::process::Child;
use tracing::Level;

/// Copies the output until HAProxy exits.
pub(super) fn follow(child: &mut Child) {
    if let Some(output) = child.stdout.take() {
        tokio::spawn(copy(output));
    }
    if let Some(output) = child.stderr.take() {
        tokio::spawn(copy(output));
    }
}

async fn copy(output: impl AsyncRead + Unpin) {
    let mut lines = BufReader::new(output).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        match level_and_message(&line) {
            (Level::ERROR, rest) => tracing::error!("haproxy: {rest}"),
            (Level::WARN, rest) => tracing::warn!("haproxy: {rest}"),
            (_, rest) => tracing::debug!("haproxy: {rest}"),
        }
    }
}

/// Returns a line's level and message. At each reload HAProxy warns that the old worker has stopped each of its
/// proxies, and then that the worker has exited. These are not warnings for us.
fn level_and_message(line: &str) -> (Level, &str) {
    let Some((head, rest)) = line.split_once(" : ") else { return (Level::DEBUG, line) };
    let is_done = rest.starts_with("Proxy ") && rest.contains(" stopped (cumulated conns:")
        || rest.starts_with("Former worker ") && rest.contains(" exited with code 0 ");
    if head.starts_with("[ALERT]") {
        (Level::ERROR, rest)
    } else if head.starts_with("[WARNING]") && !is_done {
        (Level::WARN, rest)
    } else {
        (Level::DEBUG, line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_each_reload_are_not_warnings() {
        for (line, level, rest) in [
            ("[ALERT]    (7) : backend 'a' has no server available!", Level::ERROR, "backend 'a'"),
            ("[WARNING]  (7) : Server a/s is DOWN, reason: x", Level::WARN, "Server a/s is DOWN"),
            ("[WARNING]  (7) : Former worker (8) exited with code 139 (x)", Level::WARN, "Former"),
            ("[WARNING]  (7) : Former worker (8) exited with code 0 (Exit)", Level::DEBUG, "[WAR"),
            (
                "[WARNING]  (7) : Proxy a_b stopped (cumulated conns: FE: 0, BE: 5).",
                Level::DEBUG,
                "[WARNING]",
            ),
            ("[NOTICE]   (7) : Loading success.", Level::DEBUG, "[NOTICE]"),
            ("anything", Level::DEBUG, "anything"),
        ] {
            let (found, message) = level_and_message(line);
            assert!(found == level && message.starts_with(rest), "{line}: {found} {message}");
        }
    }
}

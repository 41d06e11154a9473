//! Forwards the daemon's socket through a login. sshd limits a login's sessions, but not its forwarded connections.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http::header::HOST;
use serde_json::Value;
use swarm_http_client::{Stream, fetch, within};
use tokio::net::UnixStream;
use tokio::process::Command;

use crate::address::Ssh;
use crate::endpoint::OWN_SOCKET;
use crate::ssh;

/// New connections wait meanwhile.
const TIMEOUT: Duration = Duration::from_secs(10);
const INFO_BYTES_MAX: usize = 1 << 20;

/// Has the master that `options` name listen at `local`. Returns whether that leads to the same daemon as a session.
///
/// It does not if the server forbids forwarding, or if its `docker` is a script that uses `sudo` or another machine.
pub(super) async fn open(target: &Ssh, options: &[OsString], local: &Path) -> bool {
    let attempt = async {
        let Some(remote) = remote_socket(target, options).await? else { return Ok(false) };
        let request = ["-Oforward".into(), format!("-L{}:{remote}", local.display()).into()];
        output(Command::new("ssh").args(target.arguments(&[options, &request].concat()))).await?;
        let forwarded = daemon_id(UnixStream::connect(local).await?).await?;
        let (_ssh, session) = ssh::start(target.dial(options).process_group(0))?;
        Ok(forwarded.is_some() && forwarded == daemon_id(session).await?)
    };
    within(TIMEOUT, attempt).await.unwrap_or(false)
}

/// The socket that the server's `docker` command uses, or else ours.
async fn remote_socket(target: &Ssh, options: &[OsString]) -> io::Result<Option<String>> {
    if target.socket.is_some() {
        return Ok(target.socket.clone());
    }
    let question = "docker context inspect --format '{{.Endpoints.docker.Host}}'";
    let host = output(Command::new("ssh").args(target.arguments(options)).arg(question)).await?;
    Ok(if host.is_empty() { Some(OWN_SOCKET) } else { plain_socket(&host) }.map(str::to_owned))
}

/// The path in a URL, unless `ssh` would misread it.
fn plain_socket(url: &str) -> Option<&str> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "/-_.".contains(it);
    let path = url.trim().strip_prefix("unix://")?;
    (path.starts_with('/') && path.chars().all(is_plain)).then_some(path)
}

/// A failure shows in the next step.
async fn output(command: &mut Command) -> io::Result<String> {
    let output = command.stdin(Stdio::null()).process_group(0).kill_on_drop(true).output().await?;
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

async fn daemon_id(stream: impl Stream) -> io::Result<Option<String>> {
    let request = Request::get("/info").header(HOST, "localhost").body(Bytes::new());
    let answer = fetch(stream, request.map_err(io::Error::other)?, INFO_BYTES_MAX).await;
    let info: Value = serde_json::from_slice(answer.map_err(io::Error::other)?.body())?;
    Ok(info["ID"].as_str().filter(|id| !id.is_empty()).map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_sockets_are_forwarded() {
        for (url, expected) in [
            ("unix:///run/swarm.sock\n", Some("/run/swarm.sock")),
            ("unix://host:22", None),
            ("unix:///a:b", None),
            ("tcp://a:2375", None),
            ("", None),
        ] {
            assert_eq!(plain_socket(url), expected, "{url}");
        }
    }
}

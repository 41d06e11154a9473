//! `swarm hello-web`: the small web service that the demonstration's containers run, and its image.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::timeout;

use swarm_base::terminal;

use crate::image::{self, EXECUTABLE};

/// The hidden subcommand's name.
pub const COMMAND: &str = "hello-web";
/// The environment variables that the service's spec sets with templates.
pub(crate) const TASK: &str = "TASK_NAME";
pub(crate) const NODE: &str = "NODE_HOSTNAME";
/// The image's name.
pub(crate) const IMAGE: &str = "hello-web:demo";
/// The port that the service listens on in a container.
pub(crate) const PORT: u16 = 80;
/// How long a client may take for its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a call of another service may take. It leaves time to tell the client.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Enough for any request or answer of this service.
const MESSAGE_BYTES_MAX: usize = 4096;

/// `swarm hello-web`.
#[derive(Debug, Clone, Args)]
pub struct Flags {
    /// Port to listen on
    #[arg(long, value_name = "port", default_value_t = PORT)]
    port: u16,
    /// Service to call for each request, on the same port
    #[arg(long, value_name = "name")]
    call: Option<String>,
}

/// Returns the image's archive for `docker load`.
pub(crate) fn image_archive() -> anyhow::Result<Vec<u8>> {
    image::archive(image::Description {
        names: &[IMAGE],
        environment: &[],
        config: json!({
            "Entrypoint": [EXECUTABLE, COMMAND, "--port", PORT.to_string()],
            "ExposedPorts": { format!("{PORT}/tcp"): {} },
            "WorkingDir": "/",
        }),
        files: BTreeMap::new(),
    })
}

/// Serves requests until SIGTERM.
pub fn run(flags: &Flags) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(serve(flags))
}

/// Requests the page of a service, and returns its text. A status other than 200 is an error.
pub(crate) async fn get(address: impl ToSocketAddrs, time_max: Duration) -> io::Result<String> {
    let mut answer = String::new();
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
        stream.take(MESSAGE_BYTES_MAX as u64).read_to_string(&mut answer).await
    };
    timeout(time_max, exchange).await??;
    let (head, text) = answer.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    match head.split(' ').nth(1) {
        Some("200") => Ok(text.to_owned()),
        _ => Err(io::Error::other(text.trim_end().to_owned())),
    }
}

async fn serve(flags: &Flags) -> anyhow::Result<()> {
    let port = flags.port;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let listener = TcpListener::bind(("0.0.0.0", port))
        .await
        .with_context(|| format!("listening on port {port}"))?;
    terminal::line(&format!("listening on port {port}"));
    let hostname = nix::unistd::gethostname().context("reading the hostname")?;
    let variable = |name| std::env::var(name).unwrap_or_default();
    let task = variable(TASK);
    let node = variable(NODE);
    let hostname = hostname.to_string_lossy();
    let mut requests = JoinSet::new();
    loop {
        tokio::select! {
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
            Some(_) = requests.join_next() => {}
            accepted = listener.accept() => {
                // Ignore clients that are already gone.
                let Ok((stream, peer)) = accepted else { continue };
                terminal::line(&format!("request from {}", peer.ip()));
                let greeting = greet(peer.ip(), &task, &node, &hostname);
                requests.spawn(timeout(REQUEST_TIMEOUT, answer(stream, greeting, flags.clone())));
            }
        }
    }
    // A drain or an update then loses no request.
    requests.join_all().await;
    Ok(())
}

async fn answer(mut stream: TcpStream, greeting: String, flags: Flags) -> io::Result<()> {
    let mut request = Vec::new();
    while !request.windows(4).any(|bytes| bytes == b"\r\n\r\n") && request.len() < MESSAGE_BYTES_MAX
    {
        if stream.read_buf(&mut request).await? == 0 {
            break;
        }
    }
    let (status, rest) = match flags.call.as_deref() {
        None => ("200 OK", String::new()),
        Some(name) => match get((name, flags.port), CALL_TIMEOUT).await {
            Ok(text) => ("200 OK", format!("  http://{name} says: {text}")),
            Err(error) => ("502 Bad Gateway", format!("  http://{name} failed: {error}\n")),
        },
    };
    stream.write_all(response(status, &(greeting + &rest)).as_bytes()).await?;
    stream.shutdown().await
}

fn response(status: &str, text: &str) -> String {
    let length = text.len();
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{text}"
    )
}

/// A variable that still contains a template was not expanded.
fn greet(client: IpAddr, task: &str, node: &str, hostname: &str) -> String {
    let known = |text: &str| !text.is_empty() && !text.contains("{{");
    if known(task) && known(node) {
        format!("Hello {client}, from {task} on {node}\n")
    } else {
        format!("Hello {client}, from container {hostname}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greets_with_what_it_knows() {
        for (task, node, expect) in [
            ("web.1", "demo2", "Hello 10.0.0.1, from web.1 on demo2\n"),
            ("{{.Task.Name}}", "{{.Node.Hostname}}", "Hello 10.0.0.1, from container c1\n"),
            ("", "", "Hello 10.0.0.1, from container c1\n"),
        ] {
            assert_eq!(greet([10, 0, 0, 1].into(), task, node, "c1"), expect);
        }
    }
}

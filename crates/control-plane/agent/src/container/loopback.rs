//! Connects to a port from within a container's network namespace.

use std::io;
use std::net::SocketAddr;

use swarm_engine::Engine;
use swarm_network::netns;
use tokio::net::{TcpSocket, TcpStream};

/// `None` unless the container runs.
pub(super) fn pid(engine: &Engine, container: &str) -> Option<i64> {
    engine.inspect(container).ok()?.state?.pid.filter(|pid| *pid > 0)
}

pub(super) async fn connect(
    engine: &Engine,
    container: &str,
    address: SocketAddr,
) -> io::Result<TcpStream> {
    let first = pid(engine, container).ok_or(io::ErrorKind::NotFound)?;
    let create = if address.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
    let inside = move || netns::run_in(format!("/proc/{first}/ns/net"), create);
    let socket = tokio::task::spawn_blocking(inside).await?.map_err(io::Error::other)??;
    // Another process may have got the ID of a container that has just ended.
    pid(engine, container).filter(|it| *it == first).ok_or(io::ErrorKind::NotFound)?;
    socket.connect(address).await
}

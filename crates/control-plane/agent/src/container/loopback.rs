//! Connects to a port from within a container's network namespace.

use std::io;
use std::net::IpAddr;

use swarm_network::netns;
use tokio::net::{TcpSocket, TcpStream};

pub(super) async fn connect(pid: i64, address: IpAddr, port: u16) -> io::Result<TcpStream> {
    let create = if address.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
    let inside = move || netns::run_in(format!("/proc/{pid}/ns/net"), create);
    let socket = tokio::task::spawn_blocking(inside).await?.map_err(io::Error::other)??;
    socket.connect((address, port).into()).await
}

//! Serves one port in a thread of the calling process, for a port that belongs to no container of this node.

use std::io;
use std::net::{Shutdown, SocketAddr, SocketAddrV6};
use std::os::unix::net::UnixStream;
use std::thread::{Builder, JoinHandle};

use super::{ProxiedPort, listen, serve};
use crate::Protocol;

/// Copies the traffic of a port until this is dropped. The port is free again after that.
#[derive(Debug)]
pub struct ProxyThread {
    lifeline: UnixStream,
    thread: Option<JoinHandle<()>>,
}

impl ProxyThread {
    /// Fails if the port is taken, or the host lacks the address.
    pub fn start(from: SocketAddrV6, protocol: Protocol, to: SocketAddr) -> io::Result<Self> {
        let port = ProxiedPort { protocol, socket: listen(from, protocol)?, to };
        let (lifeline, other_end) = UnixStream::pair()?;
        let thread = Builder::new().name("port-proxy".to_owned()).spawn(move || {
            if let Err(error) = serve(vec![port], other_end) {
                tracing::warn!(address = %from, %error, "a published port no longer answers");
            }
        })?;
        Ok(Self { lifeline, thread: Some(thread) })
    }
}

impl Drop for ProxyThread {
    fn drop(&mut self) {
        // A child process may hold a copy of the socket for a moment, so closing it would not be enough.
        let _ = self.lifeline.shutdown(Shutdown::Both);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

//! Socket options for client connections.

use std::io;

use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::TcpStream;

/// Idle time before the first keepalive probe, and between probes, in seconds; Go's listeners use the same value for
/// both.
const KEEPALIVE_S: u32 = 15;
/// Unanswered probes until the client counts as gone.
const KEEPALIVE_PROBES: u32 = 9;

/// Disables Nagle's algorithm, and enables keepalive so that the kernel notices when the client's machine is gone.
///
/// `TCP_USER_TIMEOUT` is not set: it would close the connection of a client that merely pauses, such as `docker logs -f
/// | less`.
pub fn prepare(stream: &TcpStream) {
    let set = || {
        stream.set_nodelay(true)?;
        setsockopt(stream, sockopt::KeepAlive, &true)?;
        setsockopt(stream, sockopt::TcpKeepIdle, &KEEPALIVE_S)?;
        setsockopt(stream, sockopt::TcpKeepInterval, &KEEPALIVE_S)?;
        setsockopt(stream, sockopt::TcpKeepCount, &KEEPALIVE_PROBES)?;
        io::Result::Ok(())
    };
    // This fails only if the client is gone, which the next read reports.
    let _ = set();
}

#[cfg(test)]
mod tests {
    use nix::sys::socket::getsockopt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn keepalive_is_enabled() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a listener");
        let address = listener.local_addr().expect("its address");
        let (_client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let (stream, _) = accepted.expect("a connection");
        prepare(&stream);
        assert!(getsockopt(&stream, sockopt::KeepAlive).expect("a socket"));
        assert_eq!(getsockopt(&stream, sockopt::TcpKeepIdle).expect("a socket"), KEEPALIVE_S);
    }
}

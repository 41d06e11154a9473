//! What the kernel has measured of a TCP connection. This is the crate's only unsafe code.

use std::io;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use tokio::net::TcpStream;

/// The counters of a connection.
#[expect(unsafe_code, reason = "TCP_INFO has no safe wrapper among our dependencies")]
pub(crate) fn of(socket: &TcpStream) -> io::Result<libc::tcp_info> {
    // SAFETY: the structure consists of integers.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut length = libc::socklen_t::try_from(size_of_val(&info)).map_err(io::Error::other)?;
    let (fd, buffer) = (socket.as_raw_fd(), (&raw mut info).cast());
    // SAFETY: the kernel writes at most `length` bytes, which is the size of `info`.
    Errno::result(unsafe {
        libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, buffer, &raw mut length)
    })?;
    Ok(info)
}

/// The round trip of a new connection. The other kernel acknowledges the first packets at once, so the value shows the
/// distance, however busy the programs are. Later values include the delay of acknowledgements.
pub(crate) fn round_trip(socket: &TcpStream) -> Duration {
    of(socket).map_or(Duration::ZERO, |info| Duration::from_micros(info.tcpi_rtt.into()))
}

//! What the kernel has measured of a TCP connection.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _};
use std::time::Duration;

/// The counters of a connection.
#[expect(unsafe_code, reason = "TCP_INFO has no safe wrapper among our dependencies")]
pub fn of(socket: &impl AsFd) -> io::Result<libc::tcp_info> {
    // SAFETY: the structure consists of integers.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut length = libc::socklen_t::try_from(size_of_val(&info)).map_err(io::Error::other)?;
    let (fd, buffer) = (socket.as_fd().as_raw_fd(), (&raw mut info).cast());
    // SAFETY: the kernel writes at most `length` bytes, which is the size of `info`.
    let status =
        unsafe { libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, buffer, &raw mut length) };
    if status == 0 { Ok(info) } else { Err(io::Error::last_os_error()) }
}

/// The round trip of a new connection. The other kernel acknowledges the first packets at once, so the value shows the
/// distance, however busy the programs are. Later values include the delay of acknowledgements.
pub fn round_trip(socket: &impl AsFd) -> Duration {
    of(socket).map_or(Duration::ZERO, |info| Duration::from_micros(info.tcpi_rtt.into()))
}

//! A socket that sends and receives the ARP frames of one link.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockType, recv, send, setsockopt, socket, sockopt,
};

use crate::{Error, Result};

/// Room for one frame from each of a few thousand nodes. The kernel takes the memory only while frames wait.
const BUFFER_BYTES: usize = 2 << 20;

/// No call blocks, except that dropping the socket waits some milliseconds for the kernel.
#[derive(Debug)]
pub struct ArpSocket(OwnedFd);

impl ArpSocket {
    /// Opens a socket on the link with this index, in the network namespace of the calling thread.
    pub fn open(link: u32) -> Result<Self> {
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let opened = socket(AddressFamily::Packet, SockType::Raw, flags, None).and_then(|socket| {
            // With the default size, a burst loses some frames.
            let _ = setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES);
            bind(&socket, link).map(|()| Self(socket))
        });
        opened.map_err(|errno| Error::PacketSocket(errno.into()))
    }

    /// Sends a frame with its Ethernet header.
    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        send(self.0.as_raw_fd(), frame, MsgFlags::empty())?;
        Ok(())
    }

    /// The next frame, cut to the size of the buffer; `None` if none is waiting or the link is down.
    pub fn receive<'a>(&self, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        let length = recv(self.0.as_raw_fd(), buffer, MsgFlags::empty()).ok()?;
        buffer.get(..length)
    }
}

impl AsFd for ArpSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Blocks until one of the sockets has a frame, or the time is over. Returns for each socket whether it has one.
pub fn wait<'a>(sockets: impl Iterator<Item = &'a ArpSocket>, time_max: Duration) -> Vec<bool> {
    let mut polled: Vec<_> =
        sockets.map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)).collect();
    // The time is rounded up, so that the caller does not spin through its last millisecond.
    let time_max = time_max + Duration::from_micros(999);
    // After a signal, no socket is ready, and the caller comes back.
    let _ = poll(&mut polled, PollTimeout::try_from(time_max).unwrap_or(PollTimeout::MAX));
    polled.iter().map(|socket| socket.any().unwrap_or(true)).collect()
}

#[expect(unsafe_code, reason = "no library that we use can make the address of a link")]
fn bind(socket: &OwnedFd, link: u32) -> nix::Result<()> {
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: (libc::ETH_P_ARP as u16).to_be(),
        sll_ifindex: link.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let length = size_of_val(&address) as libc::socklen_t;
    // SAFETY: the kernel reads `length` bytes, which is the size of `address`.
    let result = unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), length) };
    Errno::result(result).map(drop)
}

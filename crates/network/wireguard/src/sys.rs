//! The `ioctl` calls that create and configure a TUN device, and the registration of files with the runtime.

#![expect(unsafe_code, reason = "no library that we use has safe forms of these calls")]

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd};

use ipnet::Ipv4Net;
use nix::errno::Errno;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The size of the union in `struct ifreq` on 64-bit systems; it is smaller on others.
const VALUE_BYTES: usize = 24;

/// Lets the runtime report when `file` is readable. Writes never wait, so they cause no wake-ups.
pub(crate) fn watch<T: AsRawFd + Into<OwnedFd>>(file: T) -> io::Result<AsyncFd<T>> {
    // SAFETY: `file` owns its descriptor, and this crate never replaces the file inside an `AsyncFd`.
    unsafe { AsyncFd::register_with_interest(file, Interest::READABLE) }.map_err(io::Error::from)
}

/// Attaches `tun` to the device with this name, which is created if it is missing.
pub(crate) fn attach(tun: &File, name: &str) -> io::Result<()> {
    let flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    request(tun, libc::TUNSETIFF, name, &flags.to_ne_bytes())
}

/// Leaves checksums and segmentation to the kernel.
pub(crate) fn disable_offloads(tun: &File) -> io::Result<()> {
    let value: libc::c_ulong = 0;
    // SAFETY: the argument of this request is a number, not a pointer.
    Errno::result(unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETOFFLOAD, value) })?;
    Ok(())
}

/// Sets whether the device stays when `tun` is closed.
pub(crate) fn set_persistent(tun: &File, persistent: bool) -> io::Result<()> {
    let value = libc::c_ulong::from(persistent);
    // SAFETY: the argument of this request is a number, not a pointer.
    Errno::result(unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETPERSIST, value) })?;
    Ok(())
}

/// Sets the only address and the MTU of a device in the namespace of `socket`. Unchanged values disturb no traffic.
pub(crate) fn configure(
    socket: &UdpSocket,
    name: &str,
    address: Ipv4Net,
    mtu: u32,
) -> io::Result<()> {
    request(socket, libc::SIOCSIFMTU as _, name, &mtu.to_ne_bytes())?;
    request(socket, libc::SIOCSIFADDR as _, name, &socket_address(address.addr()))?;
    request(socket, libc::SIOCSIFNETMASK as _, name, &socket_address(address.netmask()))
}

/// The beginning of a `struct sockaddr_in`.
fn socket_address(address: Ipv4Addr) -> Vec<u8> {
    let family = (libc::AF_INET as libc::sa_family_t).to_ne_bytes();
    [&family[..], &[0, 0], &address.octets()].concat()
}

/// Makes a request whose argument is a `struct ifreq` without pointers.
fn request(file: &impl AsRawFd, code: libc::Ioctl, name: &str, value: &[u8]) -> io::Result<()> {
    let mut argument = [0u8; libc::IFNAMSIZ + VALUE_BYTES];
    argument[..name.len()].copy_from_slice(name.as_bytes());
    argument[libc::IFNAMSIZ..][..value.len()].copy_from_slice(value);
    // SAFETY: the kernel reads and writes at most one `struct ifreq`, and the array is at least that large.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), code, argument.as_mut_ptr()) })?;
    Ok(())
}

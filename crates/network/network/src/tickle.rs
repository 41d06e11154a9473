//! Makes the client of an idle TCP connection send a segment, so that it learns that the connection is gone.
//!
//! A reset counts only with the right sequence number, which nobody but the two ends knows. But a client answers any SYN
//! on an open connection with an acknowledgement (RFC 5961), and whoever gets that can reset it. CTDB calls this a tickle.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd as _;

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, sendto, socket,
};

const TCP: u8 = libc::IPPROTO_TCP as u8;
const HOPS: u8 = 64;
const TCP_BYTES: u8 = 20;
const IPV4_BYTES: u8 = 20;
/// Connection tracking begins no flow with these flags, so the client's answer is treated like a first segment.
const SYN_ACK: u8 = 0x12;

/// Sends a segment to `client` in the name of `server`, from the calling thread's namespace.
pub fn send(server: SocketAddr, client: SocketAddr) -> io::Result<()> {
    let family = if client.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let socket = socket(family, SockType::Raw, flags, SockProtocol::Raw)?;
    let to = SockaddrStorage::from(SocketAddr::new(client.ip(), 0));
    sendto(socket.as_raw_fd(), &packet(server, client), &to, MsgFlags::empty())?;
    Ok(())
}

/// The kernel adds the checksum of an IPv4 header.
fn packet(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let octets = |end: SocketAddr| match end.ip() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let addresses = [octets(from), octets(to)].concat();
    let mut segment = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    segment.resize(TCP_BYTES.into(), 0);
    segment[12..14].copy_from_slice(&[(TCP_BYTES / 4) << 4, SYN_ACK]);
    let sum = checksum(&[&addresses[..], &[0, TCP, 0, TCP_BYTES], &segment[..]].concat());
    segment[16..18].copy_from_slice(&sum.to_be_bytes());
    let header: &[u8] = if to.is_ipv4() {
        &[0x45, 0, 0, IPV4_BYTES + TCP_BYTES, 0, 0, 0, 0, HOPS, TCP, 0, 0]
    } else {
        &[0x60, 0, 0, 0, 0, TCP_BYTES, TCP, HOPS]
    };
    [header, &addresses[..], &segment[..]].concat()
}

/// The checksum of RFC 1071, for an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks().0.iter().map(|word| u16::from_be_bytes(*word));
    !words.fold(0, |sum: u16, word| {
        let (sum, has_carry) = sum.overflowing_add(word);
        sum + u16::from(has_carry)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_has_the_checksum_of_its_addresses() {
        assert_eq!(checksum(&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7]), !0xddf2);
        for (from, to, addresses_at, length) in
            [("10.0.0.2:5432", "10.0.0.9:40000", 12, 40), ("[fd00::2]:1", "[fd00::9]:2", 8, 60)]
        {
            let packet = packet(from.parse().expect(from), to.parse().expect(to));
            assert_eq!(packet.len(), length);
            assert_eq!(checksum(&[&packet[addresses_at..], &[0, TCP, 0, TCP_BYTES]].concat()), 0);
        }
    }
}

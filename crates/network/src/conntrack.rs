//! Deletes tracked UDP flows. The kernel translates only a flow's first packet, so a client that keeps sending from one
//! port would otherwise never follow a published port to its new container.
//!
//! The numbers are those of `linux/netfilter/nfnetlink_conntrack.h`.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkBuffer, NlasIterator};
use rtnetlink::sys::{Socket, protocols::NETLINK_NETFILTER};

use crate::addresses::host_addresses;
use crate::{Error, Result};

const MESSAGE_NEW: u16 = 0x100;
const MESSAGE_GET: u16 = 0x101;
const MESSAGE_DELETE: u16 = 0x102;
const NETLINK_HEADER_BYTES: usize = 16;
/// Netfilter's header for IPv4, which precedes the attributes.
const HEADER: [u8; 4] = [libc::AF_INET as u8, 0, 0, 0];
/// Paths of nested attributes in a flow's original direction.
const DESTINATION_ADDRESS: [u16; 3] = [1, 1, 2];
const PROTOCOL: [u16; 3] = [1, 2, 1];
const DESTINATION_PORT: [u16; 3] = [1, 2, 3];

/// Deletes the UDP flows to these ports of the host.
pub(crate) fn forget_udp(ports: &BTreeSet<u16>) -> Result<()> {
    if ports.is_empty() {
        return Ok(());
    }
    let own: BTreeSet<IpAddr> = host_addresses()?.iter().map(|own| own.address.addr()).collect();
    let is_stale = |to: SocketAddr| {
        ports.contains(&to.port()) && (to.ip().is_loopback() || own.contains(&to.ip()))
    };
    delete_udp(is_stale)
        .map_err(|source| Error::Netlink { operation: "delete UDP flows".into(), source })
}

fn delete_udp(is_stale: impl Fn(SocketAddr) -> bool) -> io::Result<()> {
    let (dump, changes) = (Socket::new(NETLINK_NETFILTER)?, Socket::new(NETLINK_NETFILTER)?);
    send(&dump, MESSAGE_GET, NLM_F_DUMP, &HEADER)?;
    loop {
        let (datagram, _) = dump.recv_from_full()?;
        let mut rest = datagram.as_slice();
        while let Ok(message) = NetlinkBuffer::new_checked(rest) {
            match message.message_type() {
                MESSAGE_NEW => {}
                kind if i32::from(kind) == libc::NLMSG_DONE => return Ok(()),
                _ => return Err(io::ErrorKind::Unsupported.into()),
            }
            if udp_destination(message.payload()).is_some_and(&is_stale) {
                send(&changes, MESSAGE_DELETE, NLM_F_ACK, message.payload())?;
                // The answer does not matter: the flow may have expired.
                changes.recv_from_full()?;
            }
            rest = rest.get((message.length() as usize).next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

fn udp_destination(flow: &[u8]) -> Option<SocketAddr> {
    let value = |path: [u16; 3]| {
        path.iter().try_fold(flow.get(HEADER.len()..)?, |attributes, kind| {
            let mut all = NlasIterator::new(attributes).map_while(|attribute| attribute.ok());
            let found = all.find(|attribute| attribute.kind() == *kind)?;
            // The value follows two bytes of length and two of type.
            let end = usize::from(found.length());
            found.into_inner().get(4..end)
        })
    };
    let address: [u8; 4] = value(DESTINATION_ADDRESS)?.try_into().ok()?;
    let port = u16::from_be_bytes(value(DESTINATION_PORT)?.try_into().ok()?);
    (value(PROTOCOL)? == [libc::IPPROTO_UDP as u8]).then(|| (address, port).into())
}

fn send(socket: &Socket, kind: u16, flags: u16, payload: &[u8]) -> io::Result<()> {
    let mut bytes = [&[0; NETLINK_HEADER_BYTES], payload].concat();
    let length = bytes.len() as u32;
    let mut message = NetlinkBuffer::new(&mut bytes);
    message.set_length(length);
    message.set_message_type(kind);
    message.set_flags(NLM_F_REQUEST | flags);
    socket.send(&bytes, 0).map(drop)
}

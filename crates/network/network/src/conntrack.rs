//! Deletes tracked flows. The kernel translates only a flow's first packet, so a client that keeps sending from one
//! port would otherwise never leave a container that is gone.
//!
//! The numbers are those of `linux/netfilter/nfnetlink_conntrack.h`.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use rtnetlink::sys::{Socket, protocols::NETLINK_NETFILTER};

use crate::addresses::host_addresses;
use crate::nfnetlink::{self, attribute, nested};
use crate::{Error, Protocol, Result};

const MESSAGE_GET: u16 = 0x101;
const MESSAGE_DELETE: u16 = 0x102;

/// The two directions of a flow.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
/// The attributes of a direction.
const ADDRESSES: u16 = 1;
const TRANSPORT: u16 = 2;
const PROTOCOL: u16 = 1;
/// The attributes of one end: its IPv4 address, its IPv6 address and its port.
const SOURCE: [u16; 3] = [1, 3, 2];
const DESTINATION: [u16; 3] = [2, 4, 3];

/// Asks the kernel to list only flows with the given fields. Kernels before 5.8 list all.
const FILTER: u16 = 25;
const FILTER_BY_SOURCE: u32 = 1;
const FILTER_BY_PROTOCOL: u32 = 1 << 3;

/// A tracked flow.
#[derive(Debug, Clone, Copy)]
pub struct Flow {
    /// Where its client sends from.
    pub client: SocketAddr,
    /// Where its client sends to.
    pub destination: SocketAddr,
    /// Where its packets go after translation.
    pub backend: SocketAddr,
}

/// Deletes the UDP flows to these ports of the host.
pub fn forget_udp(ports: &BTreeSet<u16>, has_ipv6: bool) -> Result<()> {
    if ports.is_empty() {
        return Ok(());
    }
    let own: BTreeSet<IpAddr> = host_addresses()?.iter().map(|own| own.address.addr()).collect();
    forget_where(Protocol::Udp, has_ipv6, None, |Flow { destination: to, .. }| {
        ports.contains(&to.port()) && (to.ip().is_loopback() || own.contains(&to.ip()))
    })
}

/// Deletes flows in the calling thread's namespace. If all stale IPv4 flows have one backend, naming it saves reading the others.
pub fn forget_where(
    protocol: Protocol,
    has_ipv6: bool,
    backend: Option<Ipv4Addr>,
    mut is_stale: impl FnMut(Flow) -> bool,
) -> Result<()> {
    // Even for a namespace without flows, the kernel would walk the table of the whole machine.
    if std::fs::read("/proc/sys/net/netfilter/nf_conntrack_count").is_ok_and(|it| it == b"0\n") {
        return Ok(());
    }
    let number = match protocol {
        Protocol::Tcp => libc::IPPROTO_TCP,
        Protocol::Udp => libc::IPPROTO_UDP,
        Protocol::Sctp => libc::IPPROTO_SCTP,
    };
    std::iter::once(libc::AF_INET)
        .chain(has_ipv6.then_some(libc::AF_INET6))
        .try_for_each(|family| {
            delete(
                family as u8,
                number as u8,
                backend.filter(|_| family == libc::AF_INET),
                &mut is_stale,
            )
        })
        .map_err(|source| Error::Netlink { operation: format!("delete {protocol} flows"), source })
}

fn delete(
    family: u8,
    protocol: u8,
    backend: Option<Ipv4Addr>,
    mut is_stale: impl FnMut(Flow) -> bool,
) -> io::Result<()> {
    let list = Socket::new(NETLINK_NETFILTER)?;
    let changes = Socket::new(NETLINK_NETFILTER)?;
    let mut filter =
        vec![nested(ORIGINAL, &[nested(TRANSPORT, &[attribute(PROTOCOL, &[protocol])])])];
    let mut fields = vec![attribute(ORIGINAL, &FILTER_BY_PROTOCOL.to_ne_bytes())];
    if let Some(backend) = backend {
        filter
            .push(nested(REPLY, &[nested(ADDRESSES, &[attribute(SOURCE[0], &backend.octets())])]));
        fields.push(attribute(REPLY, &FILTER_BY_SOURCE.to_ne_bytes()));
    }
    filter.push(nested(FILTER, &fields));
    nfnetlink::dump(&list, MESSAGE_GET, &nfnetlink::payload(family, &filter), |payload| {
        if flow(protocol, nfnetlink::attributes_of(payload)).is_some_and(&mut is_stale) {
            changes.send(&nfnetlink::request(MESSAGE_DELETE, 0, payload), 0)?;
            // An error does not matter: the flow may have expired.
            let _ = nfnetlink::take_errors(&changes);
        }
        Ok(())
    })
}

fn flow(protocol: u8, attributes: &[u8]) -> Option<Flow> {
    let value = |path: [u16; 3]| nfnetlink::value(attributes, &path);
    let end = |direction, [ipv4, ipv6, port]: [u16; 3]| {
        let address = match value([direction, ADDRESSES, ipv4]) {
            Some(bytes) => IpAddr::V4(<[u8; 4]>::try_from(bytes).ok()?.into()),
            None => <[u8; 16]>::try_from(value([direction, ADDRESSES, ipv6])?).ok()?.into(),
        };
        let port = u16::from_be_bytes(value([direction, TRANSPORT, port])?.try_into().ok()?);
        Some(SocketAddr::new(address, port))
    };
    let flow = Flow {
        client: end(ORIGINAL, SOURCE)?,
        destination: end(ORIGINAL, DESTINATION)?,
        backend: end(REPLY, SOURCE)?,
    };
    (value([ORIGINAL, TRANSPORT, PROTOCOL])? == [protocol]).then_some(flow)
}

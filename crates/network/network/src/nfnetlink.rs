//! The framing of netfilter's netlink messages, which connection tracking and nftables share.
//!
//! The numbers are those of `linux/netfilter/nfnetlink.h`.

use std::io;

use nix::sys::socket::{setsockopt, sockopt};
use rtnetlink::packet_core::{
    NLA_F_NESTED, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkBuffer, NlasIterator,
};
use rtnetlink::sys::Socket;

/// The subsystem of nftables, and the messages around its transactions.
const NFTABLES: u8 = 10;
const BATCH_BEGIN: u16 = 16;
const BATCH_END: u16 = 17;

const NETLINK_HEADER_BYTES: usize = 16;
/// Netfilter's header precedes the attributes: the family, a version, and the number of a resource.
const HEADER_BYTES: usize = 4;

/// Netfilter's header for a family, followed by attributes.
pub(crate) fn payload(family: u8, attributes: &[Vec<u8>]) -> Vec<u8> {
    [&[family, 0, 0, 0][..], &attributes.concat()].concat()
}

/// A whole request.
pub(crate) fn request(kind: u16, flags: u16, payload: &[u8]) -> Vec<u8> {
    let mut bytes = [&[0; NETLINK_HEADER_BYTES], payload].concat();
    let length = bytes.len() as u32;
    let mut message = NetlinkBuffer::new(&mut bytes);
    message.set_length(length);
    message.set_message_type(kind);
    message.set_flags(NLM_F_REQUEST | flags);
    bytes
}

/// An attribute with its padding. The value must be shorter than 64 KiB.
pub(crate) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = (4 + value.len()) as u16;
    let mut bytes = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// An attribute that contains a C string.
pub(crate) fn text(kind: u16, text: &str) -> Vec<u8> {
    attribute(kind, &[text.as_bytes(), &[0]].concat())
}

/// An attribute that contains others.
pub(crate) fn nested(kind: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NLA_F_NESTED, &attributes.concat())
}

/// The attributes in the payload of a message.
pub(crate) fn attributes_of(payload: &[u8]) -> &[u8] {
    payload.get(HEADER_BYTES..).unwrap_or_default()
}

/// The values of the attributes of one kind.
pub(crate) fn values(attributes: &[u8], kind: u16) -> impl Iterator<Item = &[u8]> {
    let all = NlasIterator::new(attributes).map_while(Result::ok);
    all.filter(move |attribute| attribute.kind() == kind).filter_map(|attribute| {
        // The value follows two bytes of length and two of type.
        let end = usize::from(attribute.length());
        attribute.into_inner().get(4..end)
    })
}

/// The value at the end of a path of nested attributes.
pub(crate) fn value<'a>(attributes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    path.iter().try_fold(attributes, |attributes, kind| values(attributes, *kind).next())
}

/// Asks for a list, and calls `visit` with the payload of each answer.
pub(crate) fn dump(
    socket: &Socket,
    kind: u16,
    payload: &[u8],
    visit: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    exchange(socket, &request(kind, NLM_F_DUMP, payload), visit)
}

/// Sends a request for a list or with an acknowledgement, and calls `visit` with the payload of each answer.
pub(crate) fn exchange(
    socket: &Socket,
    request: &[u8],
    mut visit: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    socket.send(request, 0)?;
    loop {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = datagram.as_slice();
        while let Ok(message) = NetlinkBuffer::new_checked(rest) {
            match message.message_type() {
                NLMSG_DONE | NLMSG_ERROR => return status(message.payload()),
                _ => visit(message.payload())?,
            }
            rest = rest.get((message.length() as usize).next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

/// Sends requests to nftables as one transaction, which must be a single datagram.
pub(crate) fn transact(socket: &Socket, requests: &[u8]) -> io::Result<()> {
    let header = [0, 0, 0, NFTABLES];
    let batch =
        [&request(BATCH_BEGIN, 0, &header), requests, &request(BATCH_END, 0, &header)].concat();
    match socket.send(&batch, 0) {
        Err(error) if error.raw_os_error() == Some(libc::EMSGSIZE) => {
            setsockopt(socket, sockopt::SndBufForce, &batch.len())?;
            socket.send(&batch, 0)?
        }
        sent => sent?,
    };
    take_errors(socket)
}

/// Reads all answers that have arrived, and returns the first error among them. The kernel handles a request while it
/// is sent, so none arrives later.
pub(crate) fn take_errors(socket: &Socket) -> io::Result<()> {
    let mut result = Ok(());
    loop {
        // The rest of an answer repeats the request.
        let mut answer = Vec::with_capacity(NETLINK_HEADER_BYTES + 4);
        let next = match socket.recv(&mut answer, libc::MSG_DONTWAIT) {
            Ok(_) => status(answer.get(NETLINK_HEADER_BYTES..).unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return result,
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => Err(error),
            Err(error) => return Err(error),
        };
        result = result.and(next);
    }
}

fn status(payload: &[u8]) -> io::Result<()> {
    match payload.first_chunk().map_or(0, |code| i32::from_ne_bytes(*code)) {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code.saturating_neg())),
    }
}

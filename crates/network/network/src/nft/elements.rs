//! Reads and changes the elements of nftables sets and maps over netlink.
//!
//! The command `nft` takes tens of milliseconds with large sets. Here a change costs only as much as its own elements.
//! The numbers are those of `linux/netfilter/nf_tables.h`.

use std::io;

use rtnetlink::packet_core::NLM_F_CREATE;
use rtnetlink::sys::{Socket, protocols::NETLINK_NETFILTER};

use crate::nfnetlink::{self, attribute, nested, request, text};
use crate::{Error, Result};

const MESSAGE_NEW: u16 = 0xa0c;
const MESSAGE_GET: u16 = 0xa0d;
const MESSAGE_DELETE: u16 = 0xa0e;

/// The attributes of a message.
const TABLE: u16 = 1;
const SET: u16 = 2;
const ELEMENTS: u16 = 3;
const ELEMENT: u16 = 1;
/// The attributes of an element. Each contains `BYTES`.
const KEY: u16 = 1;
const VALUE: u16 = 2;
const KEY_END: u16 = 10;
const BYTES: u16 = 1;

/// The list of elements is one attribute, which holds less than 64 KiB. An element has at most 220 bytes.
const ELEMENTS_PER_MESSAGE: usize = 256;

/// The family of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// IPv4 and IPv6.
    Inet = 1,
    /// IPv4 alone.
    Ip = 2,
    /// The frames of single links.
    Netdev = 5,
}

/// Names a set or a map.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SetName {
    /// Its table's family.
    pub family: Family,
    /// Its table.
    pub table: &'static str,
    /// Its own name.
    pub name: &'static str,
}

/// An element, as the kernel's registers hold it. The parts of a concatenation are padded to four bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Element<'a> {
    /// The key, or the first key of an interval.
    pub key: &'a [u8],
    /// The last key of an interval; otherwise empty.
    pub key_end: &'a [u8],
    /// The value in a map; empty in a set.
    pub value: &'a [u8],
}

/// A connection to nftables, in the network namespace of the thread that opened it.
#[derive(Debug)]
pub struct Elements {
    socket: Socket,
}

impl Elements {
    /// Opens a connection.
    pub fn open() -> Result<Self> {
        let socket = Socket::new(NETLINK_NETFILTER).map_err(failed("open a netlink socket"))?;
        Ok(Self { socket })
    }

    /// Removes and then adds elements in one transaction. Fails without a change if an element to remove is missing,
    /// or if one to add has another value already.
    pub fn change(
        &mut self,
        removed: &[(SetName, Element<'_>)],
        added: &[(SetName, Element<'_>)],
    ) -> Result<()> {
        if removed.is_empty() && added.is_empty() {
            return Ok(());
        }
        let mut batch = Vec::new();
        for (kind, flags, elements) in
            [(MESSAGE_DELETE, 0, removed), (MESSAGE_NEW, NLM_F_CREATE, added)]
        {
            let by_set = elements.chunk_by(|a, b| a.0 == b.0);
            for chunk in by_set.flat_map(|of_set| of_set.chunks(ELEMENTS_PER_MESSAGE)) {
                let list: Vec<_> =
                    chunk.iter().map(|(_, element)| element.encode(kind == MESSAGE_NEW)).collect();
                batch.extend(request(kind, flags, &chunk[0].0.payload(nested(ELEMENTS, &list))));
            }
        }
        nfnetlink::transact(&self.socket, &batch)
            .map_err(failed("change the elements of nftables sets"))
    }

    /// Calls `visit` with each element of a set.
    pub fn list(&mut self, set: SetName, mut visit: impl FnMut(Element<'_>)) -> Result<()> {
        let listed =
            nfnetlink::dump(&self.socket, MESSAGE_GET, &set.payload(Vec::new()), |payload| {
                let list = nfnetlink::value(nfnetlink::attributes_of(payload), &[ELEMENTS]);
                for element in nfnetlink::values(list.unwrap_or_default(), ELEMENT) {
                    let part = |kind| nfnetlink::value(element, &[kind, BYTES]).unwrap_or_default();
                    visit(Element { key: part(KEY), key_end: part(KEY_END), value: part(VALUE) });
                }
                Ok(())
            });
        listed.map_err(failed(&format!("list the nftables set {}", set.name)))
    }
}

impl SetName {
    fn payload(&self, rest: Vec<u8>) -> Vec<u8> {
        nfnetlink::payload(
            self.family as u8,
            &[text(TABLE, self.table), text(SET, self.name), rest],
        )
    }
}

impl Element<'_> {
    fn encode(&self, with_value: bool) -> Vec<u8> {
        let value = if with_value { self.value } else { &[] };
        let parts = [(KEY, self.key), (KEY_END, self.key_end), (VALUE, value)].into_iter();
        let parts = parts.filter(|(_, bytes)| !bytes.is_empty());
        let parts: Vec<_> =
            parts.map(|(kind, bytes)| nested(kind, &[attribute(BYTES, bytes)])).collect();
        nested(ELEMENT, &parts)
    }
}

fn failed(operation: &str) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Netlink { operation: operation.to_owned(), source }
}

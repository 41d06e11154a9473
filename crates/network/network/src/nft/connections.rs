//! Counts the TCP connections that arrive on one interface of a container.
//!
//! The rule is in the container's own namespace, so it costs other containers nothing, and ends with the container.
//! The numbers are those of `linux/netfilter/nf_tables.h`.

use std::io;

use rtnetlink::packet_core::NLM_F_ACK;
use rtnetlink::sys::{Socket, protocols::NETLINK_NETFILTER};

use super::elements::Family;
use crate::nfnetlink::{self, attribute};
use crate::{Error, Result};

const TABLE: &str = "swarm-load";
const COUNTER: &str = "arrivals";

const MESSAGE_GET_OBJECT: u16 = 0xa13;
/// The attributes of an object, and the type of counters.
const OBJECT_TABLE: u16 = 1;
const OBJECT_NAME: u16 = 2;
const OBJECT_TYPE: u16 = 3;
const OBJECT_DATA: u16 = 4;
const TYPE_COUNTER: u32 = 1;
/// The attribute of a counter's data.
const PACKETS: u16 = 2;

/// The connections since the first call for the network namespace of this thread.
pub fn count(interface: &str) -> Result<u64> {
    match read() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            super::apply(&script(interface)).map(|()| 0)
        }
        read => read.map_err(|source| Error::Netlink {
            operation: "read the counter of connections".to_owned(),
            source,
        }),
    }
}

fn script(interface: &str) -> String {
    format!(
        "add table inet {TABLE}\nflush table inet {TABLE}\nadd counter inet {TABLE} {COUNTER}\n\
         add chain inet {TABLE} input {{ type filter hook input priority 0; }}\n\
         add rule inet {TABLE} input iifname \"{interface}\" tcp flags & (syn | ack) == syn counter name \"{COUNTER}\"\n"
    )
}

/// Asks over netlink, since the command `nft` takes milliseconds.
fn read() -> io::Result<u64> {
    let text = |kind, text: &str| attribute(kind, &[text.as_bytes(), &[0]].concat());
    let kind = attribute(OBJECT_TYPE, &TYPE_COUNTER.to_be_bytes());
    let name = [text(OBJECT_TABLE, TABLE), text(OBJECT_NAME, COUNTER), kind];
    let payload = nfnetlink::payload(Family::Inet as u8, &name);
    let request = nfnetlink::request(MESSAGE_GET_OBJECT, NLM_F_ACK, &payload);
    let mut packets = None;
    nfnetlink::exchange(&Socket::new(NETLINK_NETFILTER)?, &request, |answer| {
        let value = nfnetlink::value(nfnetlink::attributes_of(answer), &[OBJECT_DATA, PACKETS]);
        packets = value.and_then(<[u8]>::first_chunk).map(|bytes| u64::from_be_bytes(*bytes));
        Ok(())
    })?;
    packets.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

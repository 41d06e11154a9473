//! A chain that sends a copy of each IPv4 packet to the next hop in the last four bytes of its Ethernet destination.
//!
//! Its rule is `dup to @ll,16,32`. The command `nft` 1.1 refuses a raw field as an address, so this module writes the
//! rule over netlink. The numbers are those of `linux/netfilter/nf_tables.h`.

use rtnetlink::packet_core::NLM_F_CREATE;
use rtnetlink::sys::{Socket, protocols::NETLINK_NETFILTER};

use crate::nfnetlink::{self, attribute, nested, request, text};
use crate::{Error, Result};

const FAMILY_IPV4: u8 = 2;

const NEW_TABLE: u16 = 0xa00;
const NEW_CHAIN: u16 = 0xa03;
const NEW_RULE: u16 = 0xa06;
const DELETE_RULES: u16 = 0xa08;

/// The attributes of the messages.
const TABLE: u16 = 1;
const CHAIN_NAME: u16 = 3;
const RULE_CHAIN: u16 = 2;
const RULE_EXPRESSIONS: u16 = 4;
const EXPRESSION: u16 = 1;
const EXPRESSION_NAME: u16 = 1;
const EXPRESSION_DATA: u16 = 2;

const REGISTER: u32 = 1;
const LINK_HEADER: u32 = 0;
const ADDRESS_OFFSET: u32 = 2;
const ADDRESS_BYTES: u32 = 4;

/// Creates or replaces the chain in a table of the family `ip`, in one transaction.
pub fn set_chain(table: &str, chain: &str) -> Result<()> {
    let message = |kind, flags, attributes: &[Vec<u8>]| {
        let attributes = [text(TABLE, table), attributes.concat()];
        request(kind, flags, &nfnetlink::payload(FAMILY_IPV4, &attributes))
    };
    let rule = [
        expression("payload", &[REGISTER, LINK_HEADER, ADDRESS_OFFSET, ADDRESS_BYTES]),
        expression("dup", &[REGISTER]),
    ];
    let rule = nested(RULE_EXPRESSIONS, &rule);
    let batch = [
        message(NEW_TABLE, NLM_F_CREATE, &[]),
        message(NEW_CHAIN, NLM_F_CREATE, &[text(CHAIN_NAME, chain)]),
        message(DELETE_RULES, 0, &[text(RULE_CHAIN, chain)]),
        message(NEW_RULE, NLM_F_CREATE, &[text(RULE_CHAIN, chain), rule]),
    ];
    let operation = format!("write the nftables chain {chain}");
    Socket::new(NETLINK_NETFILTER)
        .and_then(|socket| nfnetlink::transact(&socket, &batch.concat()))
        .map_err(|source| Error::Netlink { operation, source })
}

/// An expression whose attributes are numbered from 1.
fn expression(name: &str, values: &[u32]) -> Vec<u8> {
    let data: Vec<_> =
        (1..).zip(values).map(|(kind, value)| attribute(kind, &value.to_be_bytes())).collect();
    nested(EXPRESSION, &[text(EXPRESSION_NAME, name), nested(EXPRESSION_DATA, &data)])
}

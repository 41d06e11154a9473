//! Reads nftables through netlink. The numbers are those of `linux/netfilter/nf_tables.h`.

use std::io;

use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_DUMP};
use rtnetlink::sys::{Socket, protocols::NETLINK_NETFILTER};

use super::Family;
use crate::nfnetlink::{self, attribute, value};
use crate::{Error, Result};

const GET_TABLE: u16 = 0xa01;
const GET_CHAIN: u16 = 0xa04;
const GET_RULE: u16 = 0xa07;
/// The attribute that names the table, in all three requests.
const TABLE: u16 = 1;
const TABLE_HANDLE: u16 = 4;
const CHAIN_NAME: u16 = 3;
const CHAIN_HOOK_NUMBER: [u16; 2] = [4, 1];
const CHAIN_POLICY: u16 = 5;
const RULE_CHAIN: u16 = 2;
const RULE_HANDLE: u16 = 3;
const RULE_EXPRESSIONS: u16 = 4;
const LIST_ELEMENT: u16 = 1;
/// Paths of nested attributes in an expression.
const EXPRESSION_NAME: [u16; 1] = [1];
const TARGET_NAME: [u16; 2] = [2, 1];
const VERDICT: [u16; 4] = [2, 2, 2, 1];
const VERDICT_CHAIN: [u16; 4] = [2, 2, 2, 2];
const LOOKUP_REGISTER: [u16; 2] = [2, 3];
const VERDICT_REGISTER: &[u8] = &[0; 4];
const DROP: &[u8] = &[0; 4];
const JUMP: &[u8] = &(-3i32).to_be_bytes();

/// A connection to the kernel; none if it lacks netfilter, and so has no rules.
pub(super) struct Ruleset(Option<Socket>);

/// A rule's attributes.
pub(super) struct Rule(Vec<u8>);

impl Ruleset {
    pub(super) fn open() -> Result<Self> {
        match Socket::new(NETLINK_NETFILTER) {
            Err(error) if error.raw_os_error() == Some(libc::EPROTONOSUPPORT) => Ok(Self(None)),
            socket => Ok(Self(Some(socket.map_err(failed)?))),
        }
    }

    /// The number that tells a table from earlier ones with its name; none if there is no such table.
    pub(super) fn table_handle(&self, family: Family, table: &str) -> Result<Option<u64>> {
        let found = self.get(GET_TABLE, NLM_F_ACK, family, &[(TABLE, table)])?;
        Ok(found.first().map(|table| number(table, TABLE_HANDLE).unwrap_or_default()))
    }

    pub(super) fn has_chain(&self, family: Family, table: &str, chain: &str) -> Result<bool> {
        Ok(self.chain(family, table, chain)?.is_some())
    }

    pub(super) fn policy_drops(&self, family: Family, table: &str, chain: &str) -> Result<bool> {
        let found = self.chain(family, table, chain)?;
        Ok(found.is_some_and(|chain| value(&chain, &[CHAIN_POLICY]) == Some(DROP)))
    }

    /// The table and the name of each chain that sees forwarded packets.
    pub(super) fn forward_chains(&self, family: Family) -> Result<Vec<(String, String)>> {
        let chains = self.get(GET_CHAIN, NLM_F_DUMP, family, &[])?;
        let hook = libc::NF_INET_FORWARD.to_be_bytes();
        let chains = chains.iter().filter(|chain| value(chain, &CHAIN_HOOK_NUMBER) == Some(&hook));
        Ok(chains.map(|chain| (text(chain, TABLE), text(chain, CHAIN_NAME))).collect())
    }

    fn chain(&self, family: Family, table: &str, chain: &str) -> Result<Option<Vec<u8>>> {
        Ok(self.get(GET_CHAIN, NLM_F_ACK, family, &[(TABLE, table), (CHAIN_NAME, chain)])?.pop())
    }

    /// The rules of a table, or of one of its chains, in order.
    pub(super) fn rules(
        &self,
        family: Family,
        table: &str,
        chain: Option<&str>,
    ) -> Result<Vec<Rule>> {
        let mut names = vec![(TABLE, table)];
        names.extend(chain.map(|chain| (RULE_CHAIN, chain)));
        Ok(self.get(GET_RULE, NLM_F_DUMP, family, &names)?.into_iter().map(Rule).collect())
    }

    /// The attributes of each object that has these names.
    fn get(
        &self,
        kind: u16,
        flags: u16,
        family: Family,
        names: &[(u16, &str)],
    ) -> Result<Vec<Vec<u8>>> {
        let Some(socket) = &self.0 else { return Ok(Vec::new()) };
        let request = nfnetlink::request(kind, flags, &payload(family, names));
        let mut objects = Vec::new();
        let answered = nfnetlink::exchange(socket, &request, |object| {
            objects.push(nfnetlink::attributes_of(object).to_vec());
            Ok(())
        });
        match answered {
            // There is no such object, or the kernel lacks nftables.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::EINVAL)) => {
                Ok(Vec::new())
            }
            answered => answered.map(|()| objects).map_err(failed),
        }
    }
}

impl Rule {
    pub(super) fn handle(&self) -> Option<u64> {
        number(&self.0, RULE_HANDLE)
    }

    pub(super) fn chain(&self) -> String {
        text(&self.0, RULE_CHAIN)
    }

    /// Whether an interface's name or a comment in the rule ends with this text. `nft` and iptables store comments in
    /// different places, but both as C strings.
    pub(super) fn mentions(&self, text: &str) -> bool {
        self.0.split(|byte| *byte == 0).any(|string| string.ends_with(text.as_bytes()))
    }

    /// The rest of a comment in the rule that begins with this text.
    pub(super) fn text_after(&self, start: &str) -> Option<&[u8]> {
        let position =
            self.0.windows(start.len()).rposition(|window| window == start.as_bytes())?;
        self.0[position + start.len()..].split(|byte| *byte == 0).next()
    }

    /// Whether the rule drops or rejects packets without a condition.
    pub(super) fn drops_all(&self) -> bool {
        self.first_expression().is_some_and(drops)
    }

    /// Whether the rule jumps to this chain without a condition.
    pub(super) fn always_jumps_to(&self, chain: &str) -> bool {
        self.first_expression().is_some_and(|expression| {
            let name = || value(expression, &VERDICT_CHAIN)?.strip_suffix(b"\0");
            value(expression, &EXPRESSION_NAME) == Some(b"immediate\0")
                && value(expression, &VERDICT) == Some(JUMP)
                && name() == Some(chain.as_bytes())
        })
    }

    /// Whether the rule can drop or reject a packet, or passes it to a chain or a map that might.
    pub(super) fn may_drop(&self) -> bool {
        let list = value(&self.0, &[RULE_EXPRESSIONS]).unwrap_or_default();
        nfnetlink::values(list, LIST_ELEMENT).any(|expression| {
            let jumps = value(expression, &VERDICT_CHAIN).is_some();
            match value(expression, &EXPRESSION_NAME) {
                Some(b"immediate\0") if jumps => true,
                Some(b"lookup\0") => value(expression, &LOOKUP_REGISTER) == Some(VERDICT_REGISTER),
                _ => drops(expression),
            }
        })
    }

    /// The first expression that is no counter.
    fn first_expression(&self) -> Option<&[u8]> {
        let list = value(&self.0, &[RULE_EXPRESSIONS]).unwrap_or_default();
        let mut expressions = nfnetlink::values(list, LIST_ELEMENT);
        expressions.find(|one| value(one, &EXPRESSION_NAME) != Some(b"counter\0"))
    }
}

fn drops(expression: &[u8]) -> bool {
    match value(expression, &EXPRESSION_NAME) {
        Some(b"reject\0") => true,
        Some(b"target\0") => value(expression, &TARGET_NAME) == Some(b"REJECT\0"),
        Some(b"immediate\0") => value(expression, &VERDICT) == Some(DROP),
        _ => false,
    }
}

fn payload(family: Family, names: &[(u16, &str)]) -> Vec<u8> {
    let family = match family {
        Family::Ip => libc::NFPROTO_IPV4,
        Family::Ip6 => libc::NFPROTO_IPV6,
        Family::Inet => libc::NFPROTO_INET,
        Family::Netdev => libc::NFPROTO_NETDEV,
    };
    let name = |(kind, name): &(u16, &str)| attribute(*kind, &[name.as_bytes(), &[0]].concat());
    nfnetlink::payload(family as u8, &names.iter().map(name).collect::<Vec<_>>())
}

fn text(bytes: &[u8], kind: u16) -> String {
    let name = value(bytes, &[kind]).unwrap_or_default();
    String::from_utf8_lossy(name.trim_suffix(b"\0")).into_owned()
}

fn number(bytes: &[u8], kind: u16) -> Option<u64> {
    Some(u64::from_be_bytes(value(bytes, &[kind])?.try_into().ok()?))
}

fn failed(source: io::Error) -> Error {
    Error::Netlink { operation: "read the packet rules".into(), source }
}

//! Reads the FORWARD chain of iptables-legacy from the kernel. The layouts are those of `linux/netfilter_ipv4/ip_tables.h`
//! and `linux/netfilter_ipv6/ip6_tables.h`.

use std::os::fd::{AsRawFd, OwnedFd};
use std::{fs, io};

use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};

use crate::firewall::Family;
use crate::firewall::forward::USER_CHAIN;
use crate::{Error, Result};

const TABLE: &str = "filter";
const GET_INFO: i32 = 64;
const GET_ENTRIES: i32 = 65;
/// `struct ipt_getinfo`: its size, and where it has the chain's first rule, the chain's policy and the table's size.
const INFO_BYTES: usize = 84;
const INFO_FIRST: usize = 44;
const INFO_POLICY: usize = 64;
const INFO_SIZE: usize = 80;
/// `struct ipt_get_entries`: where it has the table's size, and the rules.
const ENTRIES_SIZE: usize = 32;
const ENTRIES_RULES: usize = 36usize.next_multiple_of(align_of::<u64>());
/// A target: where it has its name, and its verdict if the name is empty. The verdict of a jump is its destination.
const TARGET_NAME: usize = 2;
const TARGET_VERDICT: usize = 32;
/// The target of the rule that heads a user's chain, or ends the table. It has the chain's name in place of a verdict.
const HEAD: &[u8] = b"ERROR";
const DROP: i32 = -1;
const ACCEPT: i32 = -2;

/// What differs between IPv4 and IPv6.
struct Layout {
    /// The file that lists the tables in use. Asking the kernel for another one would create it.
    tables: &'static str,
    domain: AddressFamily,
    level: i32,
    /// Where a rule has the names of two interfaces, followed by their masks.
    interfaces: usize,
    /// The size of its conditions on addresses, interfaces and protocol.
    conditions_bytes: usize,
    /// Its size without further conditions and without the target.
    rule_bytes: usize,
}

const IPV4: Layout = Layout {
    tables: "/proc/net/ip_tables_names",
    domain: AddressFamily::Inet,
    level: libc::SOL_IP,
    interfaces: 16,
    conditions_bytes: 84,
    rule_bytes: 112,
};
const IPV6: Layout = Layout {
    tables: "/proc/net/ip6_tables_names",
    domain: AddressFamily::Inet6,
    level: libc::SOL_IPV6,
    interfaces: 64,
    conditions_bytes: 136,
    rule_bytes: 148usize.next_multiple_of(align_of::<u64>()) + 16,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    In,
    Out,
}

impl Direction {
    pub(super) const ALL: [Self; 2] = [Self::In, Self::Out];
}

#[derive(Default)]
pub(super) struct Chain {
    /// Whether it drops or rejects what no rule accepts.
    pub(super) drops: bool,
    /// The rules that accept everything from or to an interface.
    accepted: Vec<(Direction, Vec<u8>)>,
    /// How many of them come before the first jump.
    accepted_before_jump: usize,
    /// The number of rules in `DOCKER-USER`; none if there is no such chain.
    pub(super) user_rules: Option<usize>,
    /// The number of unconditional jumps to it.
    pub(super) jumps: usize,
}

impl Chain {
    pub(super) fn read(family: Family) -> Result<Self> {
        let layout = if family == Family::Ip6 { &IPV6 } else { &IPV4 };
        let tables = fs::read_to_string(layout.tables).unwrap_or_default();
        if !tables.lines().any(|table| table == TABLE) {
            return Ok(Self::default());
        }
        let chain = match Self::fetch(layout) {
            // The table changed between the two requests.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Self::fetch(layout),
            chain => chain,
        };
        chain.map_err(|error| Error::Firewall {
            program: "iptables-legacy".into(),
            reason: error.to_string(),
        })
    }

    pub(super) fn accepts(&self, direction: Direction, interface: &str) -> bool {
        self.accepted.iter().any(|(way, name)| *way == direction && name == interface.as_bytes())
    }

    pub(super) fn accepts_before_jump(&self, interface: &str) -> bool {
        let mut before = self.accepted.iter().take(self.accepted_before_jump);
        before.any(|(_, name)| name == interface.as_bytes())
    }

    fn fetch(layout: &Layout) -> io::Result<Self> {
        let socket = socket(layout.domain, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
        let mut info = [0; INFO_BYTES];
        get_option(&socket, layout.level, GET_INFO, &mut info)?;
        let number = |at| field(&info, at).map_or(0, |bytes| u32::from_ne_bytes(bytes) as usize);
        let mut entries = vec![0; ENTRIES_RULES + number(INFO_SIZE)];
        entries[ENTRIES_SIZE..][..4].copy_from_slice(&info[INFO_SIZE..]);
        get_option(&socket, layout.level, GET_ENTRIES, &mut entries)?;
        Self::parse(layout, &entries[ENTRIES_RULES..], number(INFO_FIRST), number(INFO_POLICY))
            .ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// The policy is a last rule without conditions.
    fn parse(layout: &Layout, table: &[u8], first: usize, policy: usize) -> Option<Self> {
        let user_chain = find_user_chain(layout, table);
        let mut chain = Self { user_rules: user_chain.map(|(_, rules)| rules), ..Self::default() };
        let is_jump =
            |verdict| user_chain.is_some_and(|(start, _)| Ok(start) == usize::try_from(verdict));
        let mut at = first;
        while at <= policy {
            let rule = table.get(at..)?;
            let (target, next) = offsets(layout, rule)?;
            at += next;
            let (before, rest) = rule[..layout.conditions_bytes].split_at(layout.interfaces);
            let (interfaces, after) = rest.split_at(4 * libc::IFNAMSIZ);
            if target != layout.rule_bytes || before.iter().chain(after).any(|byte| *byte != 0) {
                continue;
            }
            let from = c_string(interfaces);
            let to = c_string(&interfaces[libc::IFNAMSIZ..]);
            let verdict = match c_string(rule.get(target + TARGET_NAME..)?) {
                b"" => i32::from_ne_bytes(field(rule, target + TARGET_VERDICT)?),
                b"REJECT" => DROP,
                _ => continue,
            };
            match (verdict, from, to) {
                (DROP, [], []) => chain.drops = true,
                (ACCEPT, name, []) => chain.accepted.push((Direction::In, name.to_vec())),
                (ACCEPT, [], name) => chain.accepted.push((Direction::Out, name.to_vec())),
                (verdict, [], []) if is_jump(verdict) => chain.jumps += 1,
                _ => {}
            }
            if chain.jumps == 0 {
                chain.accepted_before_jump = chain.accepted.len();
            }
        }
        Some(chain)
    }
}

/// Where `DOCKER-USER` starts, and how many rules it has.
fn find_user_chain(layout: &Layout, table: &[u8]) -> Option<(usize, usize)> {
    let mut at = 0;
    let mut start = None;
    let mut rules = 0usize;
    loop {
        let rule = table.get(at..)?;
        let (target, next) = offsets(layout, rule)?;
        at += next;
        if c_string(rule.get(target + TARGET_NAME..)?) != HEAD {
            rules += 1;
        } else if let Some(start) = start {
            // The last rule of each chain is an implicit return.
            return Some((start, rules.saturating_sub(1)));
        } else if c_string(rule.get(target + TARGET_VERDICT..)?) == USER_CHAIN.as_bytes() {
            (start, rules) = (Some(at), 0);
        }
    }
}

/// The offsets of a rule's target and of the next rule. They follow the conditions and one more number.
fn offsets(layout: &Layout, rule: &[u8]) -> Option<(usize, usize)> {
    let offset = |at| field(rule, layout.conditions_bytes + at).map(u16::from_ne_bytes);
    Some((usize::from(offset(4)?), usize::from(offset(6)?).max(layout.rule_bytes)))
}

fn field<const BYTES: usize>(bytes: &[u8], at: usize) -> Option<[u8; BYTES]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn c_string(bytes: &[u8]) -> &[u8] {
    bytes.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Fills a structure that begins with the table's name.
#[expect(unsafe_code, reason = "nix has no socket options that take an input")]
fn get_option(socket: &OwnedFd, level: i32, option: i32, value: &mut [u8]) -> io::Result<()> {
    value[..TABLE.len()].copy_from_slice(TABLE.as_bytes());
    let mut length = value.len() as libc::socklen_t;
    let value = value.as_mut_ptr().cast();
    // SAFETY: the kernel reads and writes at most `length` bytes, which is the size of the slice.
    let status = unsafe { libc::getsockopt(socket.as_raw_fd(), level, option, value, &mut length) };
    Errno::result(status)?;
    Ok(())
}

//! The figures of a network namespace. The kernel's `networking/snmp_counter.rst` and `proc_net_tcp.rst` describe them.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use super::{Gauge, field, line, number, text, word};

const ESTABLISHED: u64 = 0x01;
const SYN_SENT: u64 = 0x02;
const TIME_WAIT: u64 = 0x06;
const LISTENING: u64 = 0x0A;
/// Bounds the work for a namespace with a million connections.
const SOCKETS_MAX: usize = 200_000;
/// The search for a task's servers is routine, so it gets a sample.
const SAMPLED_SOCKETS_MAX: usize = 2000;
const OWN: &str = "/proc/thread-self/net";

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counters {
    /// The connections that clients have opened.
    pub(crate) arrivals: u64,
    /// Those that it has opened itself.
    pub(crate) departures: u64,
    /// Those of both kinds that are open.
    pub(crate) established: u64,
    /// Those that were dropped because a listen queue was full.
    pub(crate) overflows: u64,
    pub(crate) received_segments: u64,
    /// With TCP or UDP.
    pub(crate) sent_packets: u64,
}

/// The connections that no program has accepted yet.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Queue {
    pub(crate) waiting: u64,
    /// The listener with the most.
    pub(crate) longest: Option<SocketAddr>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tables {
    pub(crate) tracked: Gauge,
    /// Those towards the peer that takes the most. They are counted only if there are many sockets.
    pub(crate) ports: Gauge,
    pub(crate) peer: Option<SocketAddr>,
}

/// The connections that a task has made to one server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Calls {
    pub(crate) open: u32,
    pub(crate) unanswered: u32,
}

#[derive(Debug, PartialEq, Eq)]
struct Socket {
    local: SocketAddr,
    remote: SocketAddr,
    state: u64,
    /// Bytes, or connections for a listener.
    unread: u64,
}

/// The directory with the figures of a process's namespace.
pub(crate) fn directory(pid: i32) -> String {
    format!("/proc/{pid}/net")
}

/// Only a received segment can overflow a queue. So the file with that counter, which takes four times as long as the
/// other, is read only if one has come since the reading `before`.
pub(crate) fn counters(directory: &str, before: &Counters) -> Counters {
    let snmp = text(format!("{directory}/snmp"));
    let tcp = |name| counter(&snmp, "Tcp:", name);
    let received_segments = tcp("InSegs");
    let overflows = if received_segments == before.received_segments {
        before.overflows
    } else {
        counter(&text(format!("{directory}/netstat")), "TcpExt:", "ListenOverflows")
    };
    Counters {
        arrivals: tcp("PassiveOpens"),
        departures: tcp("ActiveOpens"),
        established: tcp("CurrEstab"),
        overflows,
        received_segments,
        sent_packets: tcp("OutSegs") + counter(&snmp, "Udp:", "OutDatagrams"),
    }
}

/// A group has a line of names, and then a line of values.
fn counter(text: &str, group: &str, name: &str) -> u64 {
    let mut lines = text.lines().filter(|line| line.starts_with(group));
    let position = lines.next().and_then(|names| names.split(' ').position(|it| it == name));
    position.zip(lines.next()).map_or(0, |(position, values)| word(values, position))
}

pub(crate) fn queue(directory: &str) -> Queue {
    // Listeners come first, and a busy server has a million connections after them.
    let listeners = tables(directory).flat_map(|all| all.take_while(|it| it.state == LISTENING));
    let listeners = Vec::from_iter(listeners.filter(|it| it.unread > 0));
    Queue {
        waiting: listeners.iter().map(|it| it.unread).sum(),
        longest: listeners.iter().max_by_key(|it| it.unread).map(|it| it.local),
    }
}

/// The servers outside of the namespace to which it has made connections.
pub(crate) fn servers(directory: &str) -> BTreeMap<SocketAddr, Calls> {
    calls(&Vec::from_iter(tables(directory).flat_map(|all| all.take(SAMPLED_SOCKETS_MAX))))
}

fn calls(sockets: &[Socket]) -> BTreeMap<SocketAddr, Calls> {
    let listeners = sockets.iter().filter(|it| it.state == LISTENING);
    let own_ports: HashSet<u16> = listeners.map(|it| it.local.port()).collect();
    let mut servers = BTreeMap::<SocketAddr, Calls>::new();
    for Socket { local, remote, state, .. } in sockets {
        let is_outgoing = !own_ports.contains(&local.port()) && !remote.ip().is_loopback();
        match *state {
            ESTABLISHED if is_outgoing => servers.entry(*remote).or_default().open += 1,
            SYN_SENT if is_outgoing => servers.entry(*remote).or_default().unanswered += 1,
            _ => {}
        }
    }
    servers
}

/// The sockets of TCP, with those that have been closed within a minute.
pub(crate) fn socket_count(directory: &str) -> u64 {
    let ipv4 = text(format!("{directory}/sockstat"));
    let tcp = line(&ipv4, "TCP:");
    word(tcp, 1) + word(tcp, 5) + field(&text(format!("{directory}/sockstat6")), "TCP6: inuse")
}

impl Tables {
    /// The settings under `/proc/sys/net` are those of the reader's namespace.
    pub(crate) fn of_this_thread() -> Self {
        let setting = |name| number(format!("/proc/sys/net/{name}"));
        let tracked = Gauge {
            used: setting("netfilter/nf_conntrack_count"),
            limit: setting("netfilter/nf_conntrack_max"),
        };
        let range = text("/proc/sys/net/ipv4/ip_local_port_range");
        let range = word(&range, 0)..=word(&range, 1);
        let limit = range.end().saturating_sub(*range.start()) + 1;
        if socket_count(OWN) < limit / 2 {
            return Self { tracked, ..Self::default() };
        }
        let sockets = tables(OWN).flatten().take(SOCKETS_MAX);
        let busiest = busiest_peer(sockets, &range, setting("ipv4/tcp_tw_reuse"));
        let used = busiest.map_or(0, |(used, _)| used);
        Self { tracked, ports: Gauge { used, limit }, peer: busiest.map(|(_, peer)| peer) }
    }
}

/// Each pair of a local address and a peer has all ports. With `reuse` at 1, or at 2 on the loopback, the port of a
/// closed connection is free.
fn busiest_peer(
    sockets: impl Iterator<Item = Socket>,
    range: &RangeInclusive<u64>,
    reuse: u64,
) -> Option<(u64, SocketAddr)> {
    let mut counts = HashMap::<(IpAddr, SocketAddr), u64>::new();
    for Socket { local, remote, state, .. } in sockets {
        let is_reused = reuse == 1 || (reuse == 2 && remote.ip().is_loopback());
        let is_free = state == LISTENING || (state == TIME_WAIT && is_reused);
        if !is_free && range.contains(&local.port().into()) {
            *counts.entry((local.ip(), remote)).or_default() += 1;
        }
    }
    counts.into_iter().map(|((_, peer), count)| (count, peer)).max()
}

/// The entries of ARP in all namespaces, and how often there was no room for another. Only the first namespace has these.
pub(crate) fn neighbours() -> (Gauge, u64) {
    let (used, refused) = parse_neighbours(&text("/proc/net/stat/arp_cache"));
    (Gauge { used, limit: number("/proc/sys/net/ipv4/neigh/default/gc_thresh3") }, refused)
}

/// Each processor has a line, which begins with the number of all entries.
fn parse_neighbours(table: &str) -> (u64, u64) {
    let names = table.lines().next().unwrap_or_default();
    let column = |name| {
        let position = names.split_ascii_whitespace().position(|it| it == name);
        let rows = table.lines().skip(1);
        rows.filter_map(move |row| hexadecimal(row.split_ascii_whitespace().nth(position?)?))
    };
    (column("entries").next().unwrap_or(0), column("table_fulls").sum())
}

fn hexadecimal(digits: &str) -> Option<u64> {
    u64::from_str_radix(digits, 16).ok()
}

fn tables(directory: &str) -> impl Iterator<Item = impl Iterator<Item = Socket>> {
    let files = ["tcp", "tcp6"].map(|name| File::open(format!("{directory}/{name}")));
    let lines = |file| BufReader::new(file).lines().skip(1).map_while(Result::ok);
    files.into_iter().flatten().map(move |file| lines(file).filter_map(|line| socket(&line)))
}

fn socket(line: &str) -> Option<Socket> {
    let mut fields = line.split_ascii_whitespace().skip(1);
    Some(Socket {
        local: table_address(fields.next()?)?,
        remote: table_address(fields.next()?)?,
        state: hexadecimal(fields.next()?)?,
        unread: hexadecimal(fields.next()?.split_once(':')?.1)?,
    })
}

/// An address with its port, as a table of sockets in `/proc` has it: in words of 32 bits in the machine's byte order.
pub fn table_address(field: &str) -> Option<SocketAddr> {
    let (address, port) = field.split_once(':')?;
    let word = |start: usize| {
        u32::from_str_radix(address.get(start..start + 8)?, 16).ok().map(u32::to_ne_bytes)
    };
    let address = match address.len() {
        8 => IpAddr::from(word(0)?),
        _ => IpAddr::from(
            <[u8; 16]>::try_from([word(0)?, word(8)?, word(16)?, word(24)?].concat()).ok()?,
        ),
    };
    Some(SocketAddr::new(address.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_connection_waits_until_it_is_accepted() -> std::io::Result<()> {
        let server = TcpListener::bind("127.0.0.1:0")?;
        let address = server.local_addr()?;
        let waiting = || tables(OWN).flatten().find(|it| it.local == address).map(|it| it.unread);
        let before = counters(OWN, &Counters::default());
        let _clients = [TcpStream::connect(address)?, TcpStream::connect(address)?];
        assert_eq!(waiting(), Some(2));
        assert!(queue(OWN).waiting >= 2 && socket_count(OWN) >= 3);
        assert!(counters(OWN, &before).arrivals >= before.arrivals + 2);
        server.accept()?;
        assert_eq!(waiting(), Some(1));
        Ok(())
    }

    #[test]
    fn overflows_are_read_only_after_a_segment() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().display().to_string();
        let mut reading = Counters::default();
        for (segments, overflows, expected) in [(5, 1, 1), (5, 2, 1), (6, 2, 2)] {
            std::fs::write(format!("{path}/snmp"), format!("Tcp: InSegs\nTcp: {segments}"))?;
            let netstat = format!("TcpExt: ListenOverflows\nTcpExt: {overflows}");
            std::fs::write(format!("{path}/netstat"), netstat)?;
            reading = counters(&path, &reading);
            assert_eq!(reading.overflows, expected, "after {segments} segments");
        }
        Ok(())
    }

    #[test]
    fn only_the_ports_towards_one_peer_compete() {
        let address = |text: String| text.parse::<SocketAddr>().expect("an address");
        let sockets = |peer: &'static str, state| {
            (100..110).map(move |port| Socket {
                local: address(format!("10.0.0.1:{port}")),
                remote: address(peer.replace("PORT", &port.to_string())),
                state,
                unread: 0,
            })
        };
        for (peer, state, reuse, expected) in [
            ("10.0.0.2:80", 1, 1, 8),
            ("10.0.0.2:80", TIME_WAIT, 2, 8),
            ("10.0.0.2:80", TIME_WAIT, 1, 0),
            ("127.0.0.1:80", TIME_WAIT, 2, 0),
            ("10.0.0.2:PORT", 1, 0, 1),
        ] {
            let busiest = busiest_peer(sockets(peer, state), &(102..=200), reuse);
            assert_eq!(busiest.map_or(0, |it| it.0), expected, "{peer} {state} {reuse}");
        }
    }

    #[test]
    fn only_the_connections_that_a_task_has_made_lead_to_servers() {
        let address = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let sockets = [
            ("0.0.0.0:80", "0.0.0.0:0", LISTENING),
            ("10.0.0.1:80", "10.0.0.9:4000", ESTABLISHED),
            ("10.0.0.1:4001", "10.0.0.2:5432", ESTABLISHED),
            ("10.0.0.1:4002", "10.0.0.2:5432", SYN_SENT),
            ("10.0.0.1:4003", "10.0.0.3:5432", TIME_WAIT),
            ("127.0.0.1:4004", "127.0.0.1:80", ESTABLISHED),
        ];
        let sockets = sockets.map(|(local, remote, state)| Socket {
            local: address(local),
            remote: address(remote),
            state,
            unread: 0,
        });
        let expected = [(address("10.0.0.2:5432"), Calls { open: 1, unanswered: 1 })];
        assert_eq!(calls(&sockets), BTreeMap::from(expected));
    }

    #[test]
    fn the_refusals_of_all_processors_add_up() {
        let table = "entries  allocs   table_fulls\n00000400 0000b083 0000000a\n00000400 0000aac4 00000001\n";
        assert_eq!([parse_neighbours(table), parse_neighbours("")], [(1024, 11), (0, 0)]);
    }
}

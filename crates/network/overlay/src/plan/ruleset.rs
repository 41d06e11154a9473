//! The packet rules of routers and of the host, as scripts for `nft`.
//!
//! A script replaces the rules in one transaction and keeps the elements of the sets. So an upgraded daemon can load it
//! into a router that is in use.

mod host;

use std::fmt::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::Ipv4Net;

pub(crate) use self::host::{esp, host, host_timeouts, removal, vxlan};
use super::balancing::INDEX_BITS_MAX;
use super::recipients::{NEXT_HOP_PREFIX, PUBLISHED_PREFIX};
use super::sets::{
    ANSWERS_TABLE, ARRIVALS_TABLE, BACKENDS, BALANCERS, CLASHES, CONTACTS, DEPARTURES_TABLE,
    ENCRYPTED_NODES, HAIRPINS, MARKS, NODES, PORT_BACKENDS, PORT_SIZES, PROXIES, RECIPIENTS,
    REDIRECTS, ROUTED, SELVES, SIZES, SOURCES, Set, TABLE, TARGETS, ZONES,
};
use super::{HostLink, TUNNEL, WIREGUARD_TUNNEL};
use crate::definition::{Conversion, Definition, Path};

/// How the names of the links to containers begin.
pub(crate) const LINK_PREFIX: &str = "v";

/// The two ends of a link inside the ingress router, through which answers for other nodes pass.
pub(crate) const RETURN_LINK: [&str; 2] = ["return0", "return1"];

/// The chain of `nft::duplication`, which must exist before [`next_hops`] is loaded.
pub(crate) const DUPLICATION_CHAIN: &str = "to_next_hop";

/// How often a random index is drawn before the choice falls back to the first half of the backends. Each draw hits
/// with a probability above one half, so no backend gets less than 98 % of its share.
const DRAWS: usize = 6;

/// How long a TCP connection that one side has closed keeps its translation without a packet. The kernel's minute is too
/// short for a slow answer. Its five days for open connections would fill the table with clients that have vanished.
pub(crate) const HALF_CLOSED_MAX: Duration = Duration::from_secs(3600);

const TRANSPORT: &str = "meta l4proto { tcp, udp, sctp }";
const PORT: &str = "meta l4proto . th dport";

/// The sets of a router.
pub(crate) fn sets(definition: &Definition) -> Vec<Set> {
    let (pairs, others): (&[_], &[_]) = if definition.is_ingress {
        (
            &[&PORT_SIZES, &PORT_BACKENDS, &TARGETS, &CLASHES],
            &[ZONES, MARKS, NODES, REDIRECTS, SOURCES, BALANCERS, PROXIES, ROUTED],
        )
    } else {
        (&[&SIZES, &BACKENDS, &HAIRPINS, &SELVES], &[])
    };
    let pairs =
        pairs.iter().flat_map(|shape| definition.families().map(|is_ipv6| shape.of(is_ipv6)));
    let encrypted =
        (definition.is_ingress && definition.has_both_paths()).then_some(ENCRYPTED_NODES);
    pairs.chain(others.iter().copied()).chain(encrypted).chain([RECIPIENTS]).collect()
}

/// The kernel reserves memory for the whole set [`CONTACTS`], and walks it every second.
const CONTACTS_MAX: u64 = 4096;

/// The size of the set [`CONTACTS`].
pub(crate) fn contacts_max(definition: &Definition) -> usize {
    let sizes = definition.gateways.iter().map(|it| 1u64 << (32 - it.prefix_len()));
    sizes.sum::<u64>().min(CONTACTS_MAX) as usize
}

/// The rules of a router.
pub(crate) fn router(definition: &Definition) -> String {
    let mut script = Script::new(
        TABLE,
        // These maps belong to tables of the family `netdev`, which `return_path` and `arrivals` create.
        sets(definition)
            .into_iter()
            .filter(|set| ![NODES, ENCRYPTED_NODES, RECIPIENTS].contains(set)),
    );
    // The ingress router is reachable from outside the swarm, so it forwards only what its rules accept.
    let policy = if definition.is_ingress { "drop" } else { "accept" };
    script.hook("balance", "nat hook prerouting priority -100", "accept");
    script.hook("forward", "filter hook forward priority 0", policy);
    script.hook("source", "nat hook postrouting priority 100", "accept");
    script.hook("input", "filter hook input priority 0", "accept");
    // A flow that is rejected here is never tracked, so its next packet may find a backend.
    script.rule("input", "meta l4proto udp reject");
    script.choice();
    let contacts = CONTACTS.name;
    let size = contacts_max(definition);
    script.add("set", &format!("{contacts} {{ type ipv4_addr; flags dynamic; size {size}; }}"));
    script.rule("forward", &format!("ct state new ct status dnat add @{contacts} {{ ip daddr }}"));
    script.rule("forward", "tcp flags & syn == syn tcp option maxseg size set rt mtu");
    script.limit_segments(definition);
    // Nodes that briefly disagree about an address must not pass its packets back and forth.
    script.rule("forward", &format!("iifname \"{TUNNEL}*\" oifname \"{TUNNEL}*\" drop"));
    if definition.is_ingress {
        script.ingress(definition);
    } else {
        script.virtual_ips(definition);
    }
    script.text
}

/// The rules that accept the frames for this node's containers. The kernel drops other frames that do not have the
/// tunnel's own address. The tunnels must exist.
pub(crate) fn arrivals(definition: &Definition) -> String {
    let table = format!("netdev {ARRIVALS_TABLE}");
    let mut script =
        format!("add table {table}\nflush table {table}\n{}", RECIPIENTS.declaration());
    let acceptance = "ether daddr set ether daddr map @recipients meta pkttype set host";
    let further = definition.further_tunnels().map(|(name, _)| name);
    let encrypted = definition.has_both_paths().then(|| WIREGUARD_TUNNEL.to_owned());
    let others = further.chain(encrypted).map(|name| (format!("arrivals_{name}"), name));
    for (chain, device) in [("arrivals".to_owned(), TUNNEL.to_owned())].into_iter().chain(others) {
        let is_closed =
            definition.conversion == Some(Conversion::Done) && device != WIREGUARD_TUNNEL;
        let rule = if is_closed { "drop" } else { acceptance };
        let hook = format!("type filter hook ingress device \"{device}\" priority 0");
        let _ = writeln!(script, "add chain {table} {chain} {{ {hook}; policy accept; }}");
        let _ = writeln!(script, "add rule {table} {chain} {rule}");
    }
    script
}

/// The rules that let a container use another one as its gateway.
///
/// The router answers ARP with an Ethernet address that contains the next hop. It is a multicast address, since the kernel
/// would drop a frame for a foreign unicast address before any rule of IP sees it.
pub(crate) fn next_hops(definition: &Definition) -> String {
    let list = |show: fn(&Ipv4Net) -> String| {
        definition.gateways.iter().map(show).collect::<Vec<_>>().join(", ")
    };
    let gateways = list(|gateway| gateway.addr().to_string());
    let subnets = list(|gateway| gateway.trunc().to_string());
    let has_next_hop = format!("@ll,0,16 {NEXT_HOP_PREFIX}");
    // The sender's Ethernet address is at bit 64 of an ARP packet, and its IP address at bit 112.
    format!(
        "add table arp {TABLE}\nflush table arp {TABLE}\n\
         add chain arp {TABLE} answers {{ type filter hook output priority 0; policy accept; }}\n\
         add rule arp {TABLE} answers oifname \"{LINK_PREFIX}*\" arp operation reply arp saddr ip != {{ {gateways} }} \
         @nh,64,16 set {NEXT_HOP_PREFIX} @nh,80,32 set @nh,112,32\n\
         add chain ip {TABLE} next_hop {{ type filter hook prerouting priority -300; policy accept; }}\n\
         flush chain ip {TABLE} next_hop\n\
         add rule ip {TABLE} next_hop {has_next_hop} ip daddr {{ {subnets} }} meta pkttype set host accept\n\
         add rule ip {TABLE} next_hop {has_next_hop} ip ttl > 1 jump {DUPLICATION_CHAIN}\n\
         add rule ip {TABLE} next_hop {has_next_hop} drop\n"
    )
}

/// The rules that send an answer to the node where its connection came in. The tunnels must exist.
pub(crate) fn return_path(definition: &Definition) -> String {
    let table = format!("netdev {TABLE}");
    let hook = format!("type filter hook ingress device \"{}\" priority 0", RETURN_LINK[1]);
    let mut script = format!("add table {table}\nflush table {table}\n");
    let _ = writeln!(script, "add chain {table} answers {{ {hook}; policy drop; }}");
    let encrypted = definition.has_both_paths().then_some((ENCRYPTED_NODES, WIREGUARD_TUNNEL));
    for (nodes, device) in [(NODES, TUNNEL)].into_iter().chain(encrypted) {
        // The mark must not reach the host's routing rules with the outer packet.
        let lookup =
            format!("ether daddr set meta mark map @{} meta mark set 0", nodes.name().name);
        script += &nodes.declaration();
        let _ = writeln!(script, "add rule {table} answers {lookup} fwd to \"{device}\"");
    }
    script
}

/// Precedes [`return_path`] if its link is new, since a chain is bound to the index of a link. The elements go too.
pub(crate) fn return_path_removal() -> String {
    format!("add table netdev {TABLE}\ndelete table netdev {TABLE}\n")
}

/// The rules in a task that mark its guests' answers on connections to its ingress addresses.
pub(crate) fn forwarded_answers(addresses: &[IpAddr], mark: u32) -> String {
    let mut script = Script::new(ANSWERS_TABLE, []);
    script.hook("answers", "filter hook prerouting priority -140", "accept");
    for address in addresses {
        let (ip, _) = family(address.is_ipv6());
        script.rule("answers", &format!("ct direction reply ct original {ip} daddr {address} meta mark set meta mark | {mark}"));
    }
    script.text
}

/// The rule that shows the host the ingress router's `nat_address` as the source of tasks' own datagrams. It precedes the
/// router's masquerading.
pub(crate) fn departures(nat_address: IpAddr) -> String {
    let mut script = Script::new(DEPARTURES_TABLE, []);
    script.hook("source", "nat hook postrouting priority 99", "accept");
    let way = format!("iifname \"{LINK_PREFIX}*\" oifname \"{}\"", HostLink::ROUTER_NAME);
    script.rule("source", &format!("meta nfproto ipv4 {way} snat ip to {nat_address}"));
    script.text
}

/// A family's keyword, and how the names of its sets end.
fn family(is_ipv6: bool) -> (&'static str, u8) {
    if is_ipv6 { ("ip6", 6) } else { ("ip", 4) }
}

struct Script {
    table: &'static str,
    text: String,
}

impl Script {
    fn new(table: &'static str, sets: impl IntoIterator<Item = Set>) -> Self {
        let mut text = format!("add table inet {table}\nflush table inet {table}\n");
        text.extend(sets.into_iter().map(Set::declaration));
        Self { table, text }
    }

    /// The chain `choose` expects the number of bits of an index in the connection's mark. It replaces the mark with
    /// random indexes until the chain `backend` finds one.
    fn choice(&mut self) {
        self.add("chain", "backend");
        self.add("chain", "choose");
        let mut verdicts = vec!["0 : goto backend".to_owned()];
        for bits in 1..=INDEX_BITS_MAX {
            let chain = format!("bits{bits}");
            self.add("chain", &chain);
            // The last index exists even if the service shrinks between two lookups.
            for range in [1 << bits; DRAWS].into_iter().chain([1 << (bits - 1), 1]) {
                self.rule(&chain, &format!("ct mark set numgen random mod {range} jump backend"));
            }
            verdicts.push(format!("{bits} : goto {chain}"));
        }
        self.rule("choose", &format!("ct mark vmap {{ {} }}", verdicts.join(", ")));
    }

    /// WireGuard takes a larger packet in fragments, which it encrypts one by one. That always works, but TCP is faster
    /// with segments that fit.
    fn limit_segments(&mut self, definition: &Definition) {
        let way = definition.device(Path::Encrypted).zip(definition.wireguard_mtu);
        let Some((device, mtu)) = way else { return };
        let headers = if definition.has_ipv6() { 60 } else { 40 };
        let limit = format!("tcp option maxseg size set {}", mtu.saturating_sub(headers));
        for side in ["iifname", "oifname"] {
            self.rule("forward", &format!("tcp flags & syn == syn {side} \"{device}\" {limit}"));
        }
    }

    fn virtual_ips(&mut self, definition: &Definition) {
        for is_ipv6 in definition.families() {
            let (ip, n) = family(is_ipv6);
            let gateway = definition.gateway(is_ipv6);
            self.rule("balance", &format!("dnat {ip} to {ip} saddr . {ip} daddr map @selves{n}"));
            self.rule("balance", &format!("ct mark set {ip} daddr map @sizes{n} goto choose"));
            self.rule("backend", &format!("dnat {ip} to {ip} daddr . ct mark map @backends{n}"));
            self.rule(
                "source",
                &format!("{ip} saddr . {ip} daddr @hairpins{n} snat {ip} to {gateway}"),
            );
        }
    }

    fn ingress(&mut self, definition: &Definition) {
        let host = HostLink::ROUTER_NAME;
        let tunnel = if definition.has_both_paths() {
            format!("iifname {{ \"{TUNNEL}\", \"{WIREGUARD_TUNNEL}\" }}")
        } else {
            format!("iifname \"{TUNNEL}\"")
        };
        // Connection tracking has priority -200. The zone must be set before it, and a connection's mark can be read
        // only after it.
        self.hook("zone", "filter hook prerouting priority -300", "accept");
        self.hook("answers", "filter hook prerouting priority -150", "accept");
        // A connection from a node's own address is unique without a zone, and so outlasts the node's number.
        let from_balancer = format!("{tunnel} ether saddr . ip saddr @balancers");
        self.rule("zone", &format!("{from_balancer} accept"));
        // The zone applies to the original direction only, since a task's answer does not show the entry node.
        self.rule("zone", &format!("{tunnel} ct original zone set ether saddr map @zones"));
        // The routing rules that lead an answer back see only the packet's mark, not the connection's.
        self.rule("answers", "ct direction reply meta mark set ct mark");
        // An answer for a stock engine that this node does not know yet must not take the default route.
        self.rule("forward", &format!("oifname \"{host}\" ct direction reply ct mark 0 drop"));
        self.rule("forward", "ct state established,related accept");
        // The HTTP proxy has chosen its backend. Its connections get no mark, so the answers follow the ordinary routes.
        let from_proxy =
            format!("iifname != \"{host}\" ip saddr @proxies ip daddr . tcp dport @routed accept");
        self.rule("balance", &from_proxy);
        self.rule("forward", &from_proxy);
        let to_target = format!("{TRANSPORT} ip daddr . {PORT} @targets4");
        self.rule("forward", &format!("{from_balancer} {to_target} accept"));
        let any_tunnel = format!("iifname \"{TUNNEL}*\"");
        self.rule(
            "forward",
            &format!("{any_tunnel} @ll,0,16 {PUBLISHED_PREFIX} {to_target} accept"),
        );
        // A port can be both published and a target. Then the Ethernet address tells how the sender knows the task.
        self.rule(
            "balance",
            &format!("{any_tunnel} @ll,0,16 != {PUBLISHED_PREFIX} {to_target} accept"),
        );
        self.rule(
            "balance",
            &format!("{any_tunnel} {TRANSPORT} dnat ip to ip daddr . {PORT} map @redirects"),
        );
        // The backend is chosen by this point, so the mark is free to record where the connection came in.
        self.rule(
            "forward",
            &format!("iifname \"{host}\" ct status dnat ct mark set {} accept", HostLink::MARK),
        );
        // A task may also send from a published UDP port to others than its clients.
        self.rule(
            "forward",
            &format!("iifname \"{LINK_PREFIX}*\" oifname \"{host}\" meta l4proto udp accept"),
        );
        self.rule("source", &format!("oifname \"{host}\" masquerade"));
        for is_ipv6 in definition.families() {
            let (ip, n) = family(is_ipv6);
            let gateway = definition.gateway(is_ipv6);
            // With `meta l4proto` in an interval, nft 1.0.6 writes an instruction that new kernels refuse.
            let protocol = if is_ipv6 { "ip6 nexthdr" } else { "ip protocol" };
            let only = format!("meta nfproto ipv{n} {TRANSPORT}");
            self.rule(
                "balance",
                &format!("iifname \"{host}\" {only} ct mark set {PORT} map @sizes{n} goto choose"),
            );
            self.rule("backend", &format!("{only} dnat {ip} to {PORT} . ct mark map @backends{n}"));
            // The entry node has already chosen the task, so only the target ports of the tasks here are open to it.
            self.rule(
                "forward",
                &format!(
                    "{tunnel} {ip} daddr . {PORT} @targets{n} ct mark set ether saddr map @marks accept"
                ),
            );
            // An answer must pass this router to be translated back. The task would not send the answers for these
            // clients here, so it sees the gateway's address instead of theirs.
            self.rule(
                "source",
                &format!("{ip} daddr . {protocol} . {ip} saddr @clashes{n} snat {ip} to {gateway}"),
            );
        }
        self.rule("source", &format!("iifname \"{host}\" snat ip to ip daddr map @sources"));
    }

    fn hook(&mut self, chain: &str, hook: &str, policy: &str) {
        self.add("chain", &format!("{chain} {{ type {hook}; policy {policy}; }}"));
    }

    fn rule(&mut self, chain: &str, rule: &str) {
        self.add("rule", &format!("{chain} {rule}"));
    }

    fn add(&mut self, object: &str, rest: &str) {
        let _ = writeln!(self.text, "add {object} inet {} {rest}", self.table);
    }
}

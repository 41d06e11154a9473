//! The bridge's packet rules: generates them, and loads them with the `nft` command.
//!
//! Each bridge has its own table, so that several daemons and a dockerd can coexist. A script always contains the whole
//! table and is applied in one transaction. Afterwards, the rules match the script, whatever was there before, and no
//! packet ever sees a partial set.

pub mod connections;
pub mod duplication;
pub mod elements;
pub(crate) mod staging;
mod version;

use std::collections::BTreeSet;
use std::fmt::{Display, Write as _};
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::process::{Command, Stdio};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::ports::{PortMapping, Protocol};
use crate::{DirectAccess, Error, GatewayMode, Result, firewall};

/// The rule that precedes the translation of published ports. A neighbour can send to 127.0.0.1 too, and the kernel
/// drops such packets only if they stay untranslated. The exception is how Windows reaches the loopback of WSL.
pub const SKIP_FOREIGN_LOOPBACK: &str = "ip daddr 127.0.0.0/8 iifname != \"loopback0\" return";

/// The end of a rule that makes both ends of a TCP connection send only what fits the host's links on its way. The errors
/// that would tell them are often dropped.
pub const CLAMP_SEGMENTS: &str = "tcp flags & syn == syn tcp option maxseg size set rt mtu";

/// The link group of all our bridges. With it, the rules of one bridge know the others without naming them.
pub const BRIDGE_GROUP: u32 = 2377;

/// The settings that determine the rules.
#[derive(Debug, Clone)]
pub struct Rules {
    /// The bridge's name.
    pub bridge: String,
    /// Its IPv4 subnet, if it has one.
    pub subnet: Option<Ipv4Net>,
    /// Its IPv6 subnet, if it has one.
    pub subnet_v6: Option<Ipv6Net>,
    /// Whether containers may have a way out over IPv6, although it has no such subnet.
    pub has_outlet: bool,
    /// Whether all traffic between it and other networks is dropped.
    pub internal: bool,
    /// Whether containers on it may communicate with each other.
    pub icc: bool,
    /// Whether their traffic to outside networks gets the host's address.
    pub ip_masq: bool,
    /// Published ports and the containers' addresses.
    pub published: Vec<(PortMapping, Ipv4Addr)>,
    /// The same on IPv6.
    pub published_v6: Vec<(PortMapping<Ipv6Addr>, Ipv6Addr)>,
    /// How other networks reach the containers over IPv4.
    pub mode_v4: GatewayMode,
    /// The same for IPv6.
    pub mode_v6: GatewayMode,
    /// Who may reach published ports at the containers' own addresses in the mode `nat`.
    pub direct_access: DirectAccess,
    /// The host's addresses that replace those of containers, instead of that of the outgoing interface.
    pub outgoing_addresses: Vec<IpAddr>,
}

/// nft's words for an address family.
#[derive(Clone, Copy)]
struct Family {
    header: &'static str,
    address_type: &'static str,
    /// ICMP's number, since its name needs `/etc/protocols`.
    icmp: u8,
}

const IPV4: Family = Family { header: "ip", address_type: "ipv4_addr", icmp: 1 };
const IPV6: Family = Family { header: "ip6", address_type: "ipv6_addr", icmp: 58 };

/// The name of a bridge's table.
pub fn table(bridge: &str) -> String {
    format!("bridge-{bridge}")
}

impl Rules {
    /// The script that creates or replaces the table.
    pub fn script(&self) -> String {
        let mut script =
            Script { table: format!("ip {}", table(&self.bridge)), text: String::new() };
        self.chains(&mut script);
        self.ports(&mut script);
        self.forwarding(&mut script, IPV4, self.mode_v4, &self.published);
        self.masquerading(&mut script);
        // The container's proxy serves ports on IPv6, so this table translates no destinations.
        if let Some(subnet) = self.subnet_v6 {
            script.table = format!("ip6 {}", table(&self.bridge));
            self.chains(&mut script);
            self.forwarding(&mut script, IPV6, self.mode_v6, &self.published_v6);
            self.outgoing(&mut script, IPV6, self.mode_v6, subnet.trunc().into());
        } else if self.has_outlet {
            script.table = format!("ip6 {}", table(&self.bridge));
            self.chains(&mut script);
            self.forwarding::<Ipv6Addr>(&mut script, IPV6, GatewayMode::Nat, &[]);
            let way_out = format!("iifname \"{0}\" oifname != \"{0}\"", self.bridge);
            script.rule("postrouting", &format!("{way_out} masquerade"));
        }
        script.text
    }

    fn chains(&self, script: &mut Script) {
        let _ = writeln!(script.text, "add table {}", script.table);
        for (chain, hook) in [
            ("raw", "filter hook prerouting priority -300"),
            ("prerouting", "nat hook prerouting priority -100"),
            ("output", "nat hook output priority -100"),
            ("postrouting", "nat hook postrouting priority 100"),
            ("forward", "filter hook forward priority 0"),
        ] {
            script.add("chain", &format!("{chain} {{ type {hook}; policy accept; }}"));
        }
        script.add("chain", "publish");
        // This removes only the rules: the hooks stay registered, and connections keep their translation.
        let _ = writeln!(script.text, "flush table {}", script.table);
    }

    /// Per protocol, there is one map for ports on a single address and one for ports on all. So each packet needs only
    /// a lookup, however many ports there are.
    fn ports(&self, script: &mut Script) {
        for protocol in [Protocol::Tcp, Protocol::Udp, Protocol::Sctp] {
            let one = format!("{protocol}-one");
            let any = format!("{protocol}-any");
            script.map(&one, "ipv4_addr . inet_service", self.elements(protocol, false));
            script.map(&any, "inet_service", self.elements(protocol, true));
            script.rule("publish", &format!("dnat ip to ip daddr . {protocol} dport map @{one}"));
            script.rule("publish", &format!("dnat ip to {protocol} dport map @{any}"));
        }
        script.rule("prerouting", SKIP_FOREIGN_LOOPBACK);
        script.rule("prerouting", "fib daddr type local jump publish");
        script.rule("output", "fib daddr type local jump publish");
        // route_localnet lets the host reach published ports on 127.0.0.1. Containers must not reach the host's
        // loopback, nor pass for it.
        for side in ["daddr", "saddr"] {
            script.rule("raw", &format!("ip {side} 127.0.0.0/8 iifname \"{}\" drop", self.bridge));
        }
    }

    fn elements(&self, protocol: Protocol, on_all_addresses: bool) -> Vec<String> {
        self.published
            .iter()
            .filter(|(port, _)| {
                port.protocol == protocol
                    && !port.is_routed()
                    && port.host_ip.is_unspecified() == on_all_addresses
            })
            .map(|(port, container)| {
                let to = format!("{container} . {}", port.container_port);
                if on_all_addresses {
                    format!("{} : {to}", port.host_port)
                } else {
                    format!("{} . {} : {to}", port.host_ip, port.host_port)
                }
            })
            .collect()
    }

    /// Accepts replies, traffic to published ports and, if allowed, traffic between containers. Drops all else to the
    /// bridge, unless the mode opens it.
    fn forwarding<A: Copy + Display>(
        &self,
        script: &mut Script,
        family: Family,
        mode: GatewayMode,
        published: &[(PortMapping<A>, A)],
    ) {
        let bridge = &self.bridge;
        for (own, other) in [("iifname", "oifname"), ("oifname", "iifname")] {
            let way = format!("{own} \"{bridge}\" {other} != \"{bridge}\"");
            script.rule("forward", &format!("{way} {CLAMP_SEGMENTS}"));
        }
        // These rules come early, since the next ones accept replies and translated connections from any network.
        if self.internal {
            script.rule("forward", &format!("iifname \"{bridge}\" oifname != \"{bridge}\" drop"));
            script.rule("forward", &format!("iifname != \"{bridge}\" oifname \"{bridge}\" drop"));
        }
        script
            .rule("forward", &format!("oifname \"{bridge}\" ct state established,related accept"));
        // This precedes the rules that separate containers, so that they too can reach a published port through the
        // host's address.
        script.rule("forward", &format!("oifname \"{bridge}\" ct status dnat accept"));
        let inside = if self.icc { "accept" } else { "drop" };
        script.rule("forward", &format!("iifname \"{bridge}\" oifname \"{bridge}\" {inside}"));
        script.rule("forward", &format!("iifname \"{bridge}\" accept"));
        // As in Docker, only a routed network is open to the containers of other networks.
        if mode != GatewayMode::Routed {
            script.rule("forward", &format!("iifgroup {BRIDGE_GROUP} oifname \"{bridge}\" drop"));
        }
        match (mode, &self.direct_access) {
            (GatewayMode::NatUnprotected, _) => return,
            (GatewayMode::Routed, _) => {
                let icmp = family.icmp;
                script.rule("forward", &format!("oifname \"{bridge}\" meta l4proto {icmp} accept"));
                let routed = published.iter().filter(|(port, _)| port.is_routed());
                self.open_ports(script, family, routed, &[String::new()]);
            }
            (_, DirectAccess::Everybody) => {
                self.open_ports(script, family, published.iter(), &[String::new()]);
            }
            (_, DirectAccess::Interfaces(names)) => {
                let origins: Vec<_> =
                    names.iter().map(|name| format!("iifname \"{name}\" ")).collect();
                self.open_ports(script, family, published.iter(), &origins);
            }
            (_, DirectAccess::Nobody) => {}
        }
        // The chain's policy can't do this, since the chain sees every packet that the host forwards.
        script.rule("forward", &format!("oifname \"{bridge}\" drop"));
    }

    /// Accepts packets to these ports at the containers' own addresses, if they match one of `origins`.
    fn open_ports<'a, A: Copy + Display + 'a>(
        &self,
        script: &mut Script,
        family: Family,
        ports: impl Iterator<Item = &'a (PortMapping<A>, A)> + Clone,
        origins: &[String],
    ) {
        let Family { header, address_type, .. } = family;
        for protocol in [Protocol::Tcp, Protocol::Udp, Protocol::Sctp] {
            let set = format!("{protocol}-open");
            let own = ports.clone().filter(|(port, _)| port.protocol == protocol);
            let elements =
                own.map(|(port, address)| format!("{address} . {}", port.container_port));
            script.set(&set, &format!("{address_type} . inet_service"), elements.collect());
            for origin in origins {
                let to = format!("oifname \"{}\" {header} daddr . {protocol} dport", self.bridge);
                script.rule("forward", &format!("{origin}{to} @{set} accept"));
            }
        }
    }

    /// Gives the containers' packets to other networks an address of the host.
    fn outgoing(&self, script: &mut Script, family: Family, mode: GatewayMode, subnet: IpNet) {
        if !self.ip_masq || mode == GatewayMode::Routed {
            return;
        }
        let mut addresses = self.outgoing_addresses.iter();
        let action = match addresses.find(|address| address.is_ipv4() == subnet.addr().is_ipv4()) {
            Some(address) => format!("snat to {address}"),
            None => "masquerade".to_owned(),
        };
        let from = format!("{} saddr {subnet}", family.header);
        script.rule("postrouting", &format!("{from} oifname != \"{}\" {action}", self.bridge));
    }

    fn masquerading(&self, script: &mut Script) {
        let Some(subnet) = self.subnet.map(|subnet| subnet.trunc()) else { return };
        let bridge = &self.bridge;
        self.outgoing(script, IPV4, self.mode_v4, subnet.into());
        // This is for the host's loopback, and for a container that reaches itself or a neighbour through the host's
        // address: the reply must return through the host.
        script
            .rule("postrouting", &format!("ip saddr 127.0.0.0/8 oifname \"{bridge}\" masquerade"));
        script.rule(
            "postrouting",
            &format!("ip saddr {subnet} oifname \"{bridge}\" ct status dnat masquerade"),
        );
    }
}

struct Script {
    /// The table's family and name.
    table: String,
    text: String,
}

impl Script {
    fn add(&mut self, object: &str, rest: &str) {
        let _ = writeln!(self.text, "add {object} {} {rest}", self.table);
    }

    fn rule(&mut self, chain: &str, rule: &str) {
        self.add("rule", &format!("{chain} {rule}"));
    }

    fn set(&mut self, name: &str, key: &str, elements: BTreeSet<String>) {
        self.add("set", &format!("{name} {{ type {key}; }}"));
        let _ = writeln!(self.text, "flush set {} {name}", self.table);
        if !elements.is_empty() {
            self.add("element", &format!("{name} {{ {} }}", Vec::from_iter(elements).join(", ")));
        }
    }

    fn map(&mut self, name: &str, key: &str, elements: Vec<String>) {
        self.add("map", &format!("{name} {{ type {key} : ipv4_addr . inet_service; }}"));
        let _ = writeln!(self.text, "flush map {} {name}", self.table);
        if !elements.is_empty() {
            self.add("element", &format!("{name} {{ {} }}", elements.join(", ")));
        }
    }
}

/// Loads a script in one transaction. Blocks for a few milliseconds.
pub fn apply(script: &str) -> Result<()> {
    run(&["-f", "-"], script).map(drop).map_err(version::explain)
}

/// Deletes a bridge's tables, if they exist.
pub fn delete(bridge: &str) -> Result<()> {
    let table = table(bridge);
    // A kernel without IPv6 would refuse the script.
    let has_ipv6 = firewall::rule_counts(firewall::Family::Ip6, &table)?.is_some();
    let families = std::iter::once("ip").chain(has_ipv6.then_some("ip6"));
    let delete = |family| format!("add table {family} {table}\ndelete table {family} {table}\n");
    apply(&families.map(delete).collect::<String>())
}

/// Runs `nft` with these arguments and this input; returns its output.
pub fn run(arguments: &[&str], input: &str) -> Result<String> {
    let mut child = Command::new("nft")
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::NftMissing,
            _ => Error::NftRun(error),
        })?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes()).map_err(Error::NftRun)?;
    }
    let output = child.wait_with_output().map_err(Error::NftRun)?;
    if !output.status.success() {
        return Err(Error::NftRefused(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> Rules {
        let port = |host_ip: [u8; 4], host_port| PortMapping {
            container_port: 80,
            protocol: Protocol::Tcp,
            host_ip: host_ip.into(),
            host_port,
        };
        Rules {
            bridge: "swarm0".into(),
            subnet: "172.17.0.1/16".parse().ok(),
            published_v6: Vec::new(),
            mode_v4: GatewayMode::Nat,
            mode_v6: GatewayMode::Nat,
            direct_access: DirectAccess::Nobody,
            outgoing_addresses: Vec::new(),
            subnet_v6: None,
            has_outlet: false,
            internal: false,
            icc: true,
            ip_masq: true,
            published: vec![
                (port([0, 0, 0, 0], 8080), [172, 17, 0, 2].into()),
                (port([127, 0, 0, 1], 8081), [172, 17, 0, 3].into()),
            ],
        }
    }

    fn check(rules: &Rules, line: &str, expect: bool) {
        let script = rules.script();
        assert_eq!(script.lines().any(|l| l == line), expect, "{line}\nin\n{script}");
    }

    #[test]
    fn script_has() {
        for line in [
            "add element ip bridge-swarm0 tcp-any { 8080 : 172.17.0.2 . 80 }",
            "add element ip bridge-swarm0 tcp-one { 127.0.0.1 . 8081 : 172.17.0.3 . 80 }",
            "add rule ip bridge-swarm0 postrouting ip saddr 172.17.0.0/16 oifname != \"swarm0\" masquerade",
            "add rule ip bridge-swarm0 forward iifname \"swarm0\" oifname \"swarm0\" accept",
        ] {
            check(&rules(), line, true);
        }
    }

    #[test]
    fn options_change_the_script() {
        let closed = Rules { icc: false, ip_masq: false, ..rules() };
        check(
            &closed,
            "add rule ip bridge-swarm0 forward iifname \"swarm0\" oifname \"swarm0\" drop",
            true,
        );
        check(
            &closed,
            "add rule ip bridge-swarm0 postrouting ip saddr 172.17.0.0/16 oifname != \"swarm0\" masquerade",
            false,
        );
    }
}

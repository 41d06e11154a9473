//! The packet rules in the host's own namespace: the way to the ingress router, and the guards of the tunnels.

use std::fmt::Write as _;
use std::net::IpAddr;

use swarm_network::nft::{BRIDGE_GROUP, CLAMP_SEGMENTS, SKIP_FOREIGN_LOOPBACK};

use super::{HALF_CLOSED_MAX, PORT, Script, TRANSPORT, family};
use crate::plan::esp::SOURCE_PORT;
use crate::plan::senders::Scope;
use crate::plan::sets::{
    ESP_TABLE, HOST_TABLE, LOOPBACK_PORTS, PORTS, PROXY_PORTS, SENDERS, VXLAN_TABLE,
};
use crate::plan::{HostLink, TUNNEL};

/// The rules that pass the host's published ports to the ingress router, over IPv4 to its address `nat_address`.
pub(crate) fn host(nat_address: IpAddr, has_ipv6: bool) -> String {
    let mut script = Script::new(HOST_TABLE, [PORTS, LOOPBACK_PORTS, PROXY_PORTS]);
    let link = HostLink::NAME;
    script.hook("raw", "filter hook prerouting priority -300", "accept");
    script.hook("prerouting", "nat hook prerouting priority -100", "accept");
    script.hook("output", "nat hook output priority -100", "accept");
    script.hook("postrouting", "nat hook postrouting priority 100", "accept");
    script.add("chain", "publish");
    // `host_timeouts` fills this chain separately, because a kernel may lack timeouts for single connections.
    script.add("chain", "timeouts");
    script.rule("prerouting", SKIP_FOREIGN_LOOPBACK);
    // The host's own connections pass `output` instead of `prerouting`. The check of the destination leaves packets
    // alone that go to the same port on another machine.
    for chain in ["prerouting", "output"] {
        script.rule(chain, &format!("{TRANSPORT} {PORT} @ports fib daddr type local jump publish"));
    }
    // Only the host's own connections reach a port on a loopback address. The router can't tell such a port from a public
    // one, so the host forwards nothing to it that these rules have not translated.
    script.rule("output", &format!("{TRANSPORT} {PORT} . ip daddr @loopback_ports jump publish"));
    script.hook("forward", "filter hook forward priority 0", "accept");
    script.rule("forward", &format!("oifname \"{link}\" ct state new ct status & dnat == 0 drop"));
    for side in ["iifname", "oifname"] {
        script.rule("forward", &format!("{side} \"{link}\" {CLAMP_SEGMENTS}"));
    }
    // route_localnet lets the host reach published ports on 127.0.0.1. Tasks must not reach the host's loopback,
    // nor pass for it.
    for side in ["daddr", "saddr"] {
        script.rule("raw", &format!("ip {side} 127.0.0.0/8 iifname \"{link}\" drop"));
    }
    script.rule("postrouting", &format!("oifname \"{link}\" ip saddr 127.0.0.0/8 masquerade"));
    // The kernel can't forward packets for these addresses. The relay takes them.
    script.rule("publish", "ip6 daddr { ::1, fe80::/10 } return");
    script.rule("publish", "jump timeouts");
    // The proxy's bridge may keep its containers apart, so they use the relay. So does the host, whose packets have no group.
    let from_outside = format!("meta nfproto ipv6 iifgroup != {BRIDGE_GROUP} {TRANSPORT}");
    script.rule("publish", &format!("{from_outside} dnat ip6 to {PORT} map @proxy_ports"));
    for is_ipv6 in std::iter::once(false).chain(has_ipv6.then_some(true)) {
        let (ip, _) = family(is_ipv6);
        let router = HostLink::of(is_ipv6).router.addr();
        let to = if is_ipv6 { router } else { nat_address };
        script.rule("publish", &format!("dnat {ip} to {to}"));
        script.rule("postrouting", &format!("{ip} saddr {router} masquerade"));
    }
    // A task's own datagrams arrive with this source (see `departures`), which means nothing beyond this host.
    script.rule("postrouting", &format!("ip saddr {nat_address} masquerade"));
    script.text
}

/// Follows [`host`], and applies [`HALF_CLOSED_MAX`] to ingress ports alone: the host's own settings are not ours to change.
pub(crate) fn host_timeouts() -> String {
    let mut script = Script { table: HOST_TABLE, text: String::new() };
    let policy = format!("policy = {{ close_wait: {} }}", HALF_CLOSED_MAX.as_secs());
    script.add("ct timeout", &format!("patient {{ protocol tcp; l3proto inet; {policy}; }}"));
    script.rule("timeouts", "meta l4proto tcp ct timeout set \"patient\"");
    script.text
}

/// The rules that keep strangers and containers out of the tunnels, with these addresses of other nodes.
pub(crate) fn vxlan(scope: &Scope, senders: impl Iterator<Item = IpAddr>) -> String {
    let Scope { port, vnis, local, interface } = scope;
    let set = SENDERS.of(local.is_ipv6());
    let mut script = Script::new(VXLAN_TABLE, [SENDERS.of(false), SENDERS.of(true)]);
    let (ip, _) = family(local.is_ipv6());
    let name = set.name().name;
    let _ = writeln!(script.text, "flush set inet {VXLAN_TABLE} {name}");
    for sender in senders {
        script.add("element", &format!("{name} {{ {sender} }}"));
    }
    script.hook("input", "filter hook input priority 0", "accept");
    script.hook("forward", "filter hook forward priority 0", "accept");
    script.add("chain", "source");
    // The port may carry tunnels of other programs too. The identifier follows the UDP header and four bytes.
    let vnis = vnis.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
    let ours = format!("udp dport {port} @th,96,24 {{ {vnis} }}");
    script.add("chain", "destination");
    if !local.is_unspecified() {
        // Nodes send to no other address.
        script.rule("destination", &format!("{ip} daddr != {local} counter drop"));
        // Each rule takes its time from every packet. This one accepts the usual packet, as the others would.
        if let Some(own) = interface {
            let usual = format!("{ip} saddr @{name} {ip} daddr {local} iifname \"{own}\"");
            script.rule("input", &format!("udp dport {port} {usual} accept"));
        }
    }
    script.rule("input", &format!("{ours} goto destination"));
    script.rule("destination", "goto source");
    // A container can forge a node's address. The data path's own interface may be a bridge with asymmetric routes.
    let not_own = interface.as_ref().map_or(String::new(), |own| format!("iifname != \"{own}\""));
    let forged =
        format!("{not_own} meta iifkind \"bridge\" fib saddr . iif oif missing counter drop");
    // This node may be the router between others, which share networks that it does not know. They check their senders
    // themselves.
    script.add("chain", "passing");
    for side in ["daddr", "saddr"] {
        script.rule("forward", &format!("udp dport {port} {ip} {side} @{name} goto passing"));
    }
    script.rule("passing", &format!("iifgroup {BRIDGE_GROUP} goto source"));
    script.rule("passing", &format!("iifname \"{}\" goto source", HostLink::NAME));
    script.rule("passing", &forged);
    // A container's packet must not leave with this node's address, which the others trust. A node behind a NAT has
    // addresses that we don't know, so the destination says nothing.
    script.hook("masqueraded", "filter hook postrouting priority 110", "accept");
    script.rule("masqueraded", "ct status & snat == 0 accept");
    // The node's own packets may be translated. A tunnel's packet counts as coming from its device.
    script.rule("masqueraded", "meta iif 0 accept");
    script.rule("masqueraded", &format!("iifname \"{TUNNEL}*\" meta iifkind \"vxlan\" accept"));
    let as_node =
        if local.is_unspecified() { String::new() } else { format!("{ip} saddr {local}") };
    for kind in ["bridge", "veth"] {
        let forwarded = format!("meta iifkind \"{kind}\" ct status snat ct direction original");
        script.rule("masqueraded", &format!("udp dport {port} {forwarded} {as_node} counter drop"));
    }
    // Nor must the packet of a stranger for whom this node is a NAT gateway.
    let stranger =
        format!("ct status snat ct direction original ct original {ip} saddr != @{name}");
    script.rule(
        "masqueraded",
        &format!("udp dport {port} {ip} daddr @{name} {stranger} counter drop"),
    );
    script.rule("source", &forged);
    script.rule("source", &format!("{ip} saddr @{name} accept"));
    script.rule("source", "counter drop");
    script.text
}

/// The rules that let only ESP into the tunnels with these identifiers, and only this node's own packets into ESP.
pub(crate) fn esp(port: u16, vnis: impl Iterator<Item = u32>) -> String {
    let mut script = Script::new(ESP_TABLE, []);
    let vnis = vnis.map(|vni| vni.to_string()).collect::<Vec<_>>().join(", ");
    script.hook("input", "filter hook input priority 0", "accept");
    script.rule(
        "input",
        &format!("udp dport {port} @th,96,24 {{ {vnis} }} meta ipsec missing counter drop"),
    );
    // The policy would encrypt any packet with the ports of a tunnel. A container's packet may get them by translation.
    let ports = format!("udp sport {SOURCE_PORT} udp dport {port}");
    script.hook("forward", "filter hook forward priority 0", "accept");
    script.rule("forward", &format!("{ports} counter drop"));
    script.hook("translated", "filter hook postrouting priority 110", "accept");
    script.rule("translated", &format!("{ports} meta iifkind != \"vxlan\" counter drop"));
    script.text
}

/// Removes a table of the host, if it exists.
pub(crate) fn removal(table: &str) -> String {
    format!("add table inet {table}\ndelete table inet {table}\n")
}

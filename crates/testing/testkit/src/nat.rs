//! Private networks behind a gateway that translates addresses, as at a provider or at home.
//!
//! ```text
//!   the lab's switch ── wan: gateway :eth0 ── a private switch ── hosts, whose default route is the gateway
//! ```

use std::net::Ipv4Addr;

use crate::{Host, Lab};

/// Hosts in the map `public` have an address of their own, also for their neighbours. The others share the gateway's, and
/// get only answers.
const RULES: &str = "table ip gateway {
    map public { type ipv4_addr : ipv4_addr; }
    map private { type ipv4_addr : ipv4_addr; }
    chain arriving { type nat hook prerouting priority -100; dnat to ip daddr map @private; }
    chain leaving {
        type nat hook postrouting priority 100;
        snat to ip saddr map @public; oifname wan masquerade;
    }
    chain input { type filter hook input priority 0; iifname wan drop; }
    chain forward {
        type filter hook forward priority 0;
        ct status dnat accept; iifname wan ct state new drop;
    }
}";

/// A gateway and the private network behind it. Keep it for as long as its hosts are in use.
#[derive(Debug)]
pub struct Nat {
    outside: Lab,
    inside: Lab,
    gateway: Host,
    router: Ipv4Addr,
}

impl Nat {
    /// Creates a gateway, which is the next host of `lab`. Behind it, it has the first address that begins with `prefix`.
    pub fn new(lab: &Lab, name: &str, prefix: [u8; 3]) -> Self {
        let gateway = lab.host(name);
        let inside = Lab::make(prefix, None).expect("make a private network");
        let router = inside.next_address();
        gateway.strict_shell("ip link set eth0 down; ip link set eth0 name wan up").ok();
        inside.plug_in(&gateway.netns(), router).expect("plug a gateway in");
        // A secondary address must outlive the first one of its subnet.
        let settings = "echo 1 >ip_forward; echo 0 >conf/all/send_redirects; \
                        echo 0 >conf/eth0/send_redirects; echo 1 >conf/wan/promote_secondaries";
        gateway.strict_shell(&format!("cd /proc/sys/net/ipv4; {settings}")).ok();
        gateway.run("nft", &[RULES]).ok();
        Self { outside: lab.clone(), inside, gateway, router }
    }

    /// The gateway. Its address is the one that the hosts of [`Nat::host`] share.
    pub fn gateway(&self) -> &Host {
        &self.gateway
    }

    /// Creates a host as at home: it shares the gateway's address, and nothing outside can connect to it.
    pub fn host(&self, name: &str) -> Host {
        let host = self.inside.host(name);
        host.strict_shell(&format!("ip route add default via {}", self.router)).ok();
        host
    }

    /// Creates a host as at a provider with a 1:1 NAT, and returns its public address too.
    pub fn mapped_host(&self, name: &str) -> (Host, Ipv4Addr) {
        let host = self.host(name);
        let public = self.map(&host);
        (host, public)
    }

    /// Gives a mapped host another public address in place of `old`, and returns it. The host's connections break.
    pub fn remap(&self, host: &Host, old: Ipv4Addr) -> Ipv4Addr {
        let private = host.address();
        let script = format!(
            "ip address del {old}/24 dev wan
            nft 'delete element ip gateway public {{ {private} }}; delete element ip gateway private {{ {old} }}
                add table ip gone; add chain ip gone out {{ type filter hook postrouting priority 200; }}
                add rule ip gone out ip saddr {old} drop'"
        );
        self.gateway.strict_shell(&script).ok();
        self.map(host)
    }

    fn map(&self, host: &Host) -> Ipv4Addr {
        let (private, public) = (host.address(), self.outside.next_address());
        let script = format!(
            "ip address add {public}/24 dev wan
            nft 'add element ip gateway public {{ {private} : {public} }}
                add element ip gateway private {{ {public} : {private} }}'"
        );
        self.gateway.strict_shell(&script).ok();
        public
    }
}

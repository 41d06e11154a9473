//! The host's side of ingress: a link to the ingress router, and rules that pass the published ports to it.
//!
//! Both exist only while the node has the ingress network, which it has while a port is published.
//!
//! Unless that network has IPv6, the node's relay serves the ports on IPv6. Only the node's own HTTP proxy gets such packets
//! from the kernel, through its gateway bridge, so that it sees the clients' addresses.

mod reservations;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use swarm_base::log::causes;
use swarm_network::firewall::forwarding::{self, IpVersion};
use swarm_network::firewall::{self, Family, Guard, Inbound};
use swarm_network::netlink::{MAIN_TABLE, Netlink, NewLink, Route, delete_link_promptly};
use swarm_network::nft::elements::Elements;
use swarm_network::relay::{self, RelayedPort};
use swarm_network::{MacAddress, conntrack, netns, nft, sysctl};

use self::reservations::Reservations;
use super::router::{Router, elements};
use super::router_setup::{TO_HOST, add_default_route};
use super::{GATEWAY_MAC, faults, nat_address};
use crate::Result;
use crate::plan::entry::{Difference, Entries, Key, Value, compare};
use crate::plan::sets::{Field, HOST_TABLE, LOOPBACK_PORTS, PORTS, PROXY_PORTS};
use crate::plan::{HostLink, HostPort, Port, ruleset};

/// The Ethernet address of the router's end of the link.
const ROUTER_MAC: MacAddress = MacAddress([0x02, 0x53, 0x57, 0xff, 0, 2]);

/// The host's side while it is set up. Dropping it leaves the kernel as it is.
#[derive(Debug)]
pub(crate) struct Host {
    /// The router that the link leads to.
    pub(crate) netns: PathBuf,
    rules: Arc<Mutex<Rules>>,
    /// Restores the rules after another firewall has removed them.
    _guard: Guard,
    reservations: Reservations,
}

#[derive(Debug)]
struct Rules {
    nat_address: IpAddr,
    has_ipv6: bool,
    ports: BTreeSet<HostPort>,
    elements: Elements,
}

impl Host {
    /// Creates the host's side or takes it over, and publishes exactly these ports.
    pub(crate) fn open(
        router: &Router,
        ports: BTreeSet<HostPort>,
        relay: Option<&relay::Supervisor>,
    ) -> Result<Self> {
        connect(router)?;
        let nat_address = nat_address::open(router)?;
        let has_ipv6 = router.definition.has_ipv6();
        let mut rules = Rules { nat_address, has_ipv6, ports, elements: Elements::open()? };
        rules.load()?;
        let rules = Arc::new(Mutex::new(rules));
        let kept = rules.clone();
        let restore = move || {
            if let Err(error) = lock(&kept).load() {
                tracing::warn!(
                    error = causes(&error),
                    "restoring the rules for ingress ports failed"
                );
            }
        };
        let _guard = firewall::keep(
            HostLink::NAME,
            Inbound::Translated,
            &[(Family::Inet, HOST_TABLE)],
            Box::new(restore),
        );
        let mut host = Self {
            netns: router.netns.clone(),
            rules,
            _guard,
            reservations: Reservations::default(),
        };
        host.reserve(relay);
        Ok(host)
    }

    /// Publishes exactly these ports. After an error the host's side must be opened again.
    pub(crate) fn publish(
        &mut self,
        ports: BTreeSet<HostPort>,
        relay: Option<&relay::Supervisor>,
    ) -> Result<()> {
        let mut rules = lock(&self.rules);
        if rules.ports == ports {
            return Ok(());
        }
        let old = entries(rules.ports.difference(&ports));
        let new = entries(ports.difference(&rules.ports));
        rules.ports = ports;
        rules.write(&old, &new)?;
        drop(rules);
        self.reserve(relay);
        Ok(())
    }

    /// Whether the host's side must be opened again, with another address.
    pub(crate) fn is_nat_address_taken(&self) -> bool {
        let address = lock(&self.rules).nat_address;
        nat_address::is_taken(address)
    }

    /// Removes whatever exists of the host's side.
    pub(crate) fn remove(host: Option<Self>, relay: Option<&relay::Supervisor>) -> Result<()> {
        relay.inspect(|relay| relay.set(relay::Ports::new()));
        let ports = host.map_or_default(|host| lock(&host.rules).ports.clone());
        nft::apply(&ruleset::removal(HOST_TABLE))?;
        firewall::remove(HostLink::NAME)?;
        delete_link_promptly(HostLink::NAME)?;
        Ok(conntrack::forget_udp(&udp_numbers(entries(&ports).keys()), true)?)
    }

    /// How the kernel differs from a host that publishes these ports.
    pub(crate) fn compare(
        host: Option<&Self>,
        router: &Router,
        ports: &BTreeSet<HostPort>,
    ) -> Result<Vec<String>> {
        let found = read(&mut Elements::open()?).unwrap_or_default();
        let nat_address =
            host.map_or(HostLink::of(false).router.addr(), |host| lock(&host.rules).nat_address);
        let script = ruleset::host(nat_address, router.definition.has_ipv6());
        let mut differences = link_faults(router)?;
        if differences.is_empty() {
            differences.extend(nat_address::fault(nat_address));
        }
        let of_rules = |script: &str| faults::of_rules(Family::Inet, HOST_TABLE, script);
        if !of_rules(&script)?.is_empty() {
            differences.extend(of_rules(&(script + &ruleset::host_timeouts()))?);
        }
        differences.extend(compare(&found, &entries(ports)));
        Ok(differences)
    }

    /// The public ports that another program may have, since the daemon has no socket on them.
    pub(crate) fn unreserved_ports(&self) -> Vec<Port> {
        let rules = lock(&self.rules);
        let public = rules.ports.iter().filter(|it| it.loopback.is_none());
        public.filter(|it| !self.reservations.has(it)).map(|it| it.port).collect()
    }

    fn reserve(&mut self, relay: Option<&relay::Supervisor>) {
        let rules = lock(&self.rules);
        self.reservations.follow(&rules.ports);
        let ports = rules.ports.iter().filter_map(|it| relayed(it, rules.nat_address)).collect();
        drop(rules);
        relay.inspect(|relay| relay.set(ports));
    }
}

/// The relay gets every port that answers on IPv6, since the packet rules leave it at least `::1`.
fn relayed(port: &HostPort, to: IpAddr) -> Option<RelayedPort> {
    let IpAddr::V6(from) = port.loopback.unwrap_or(Ipv6Addr::UNSPECIFIED.into()) else {
        return None;
    };
    Some(RelayedPort { protocol: port.port.socket_protocol()?, number: port.port.number, from, to })
}

impl Rules {
    fn load(&mut self) -> Result<()> {
        let required = ruleset::host(self.nat_address, self.has_ipv6);
        // A kernel may lack timeouts for single connections.
        if let Err(error) = nft::apply(&(required.clone() + &ruleset::host_timeouts())) {
            nft::apply(&required)?;
            tracing::warn!(%error, "ingress ports may lose late answers on half-closed connections");
        }
        let found = read(&mut self.elements)?;
        self.write(&found, &entries(&self.ports))
    }

    fn write(&mut self, old: &Entries, new: &Entries) -> Result<()> {
        let Difference { removed, added } = Difference::between(old, new);
        self.elements.change(&elements(&removed), &elements(&added))?;
        // A port that moves to a loopback address must lose its flows from other hosts too.
        let changed = |from: &Entries, to: &Entries| {
            udp_numbers(from.keys().filter(|key| !to.contains_key(key)))
        };
        Ok(conntrack::forget_udp(&(&changed(old, new) | &changed(new, old)), self.has_ipv6)?)
    }
}

/// The kernel can't forward from ::1, so the relay serves such a port.
fn entries<'a>(ports: impl IntoIterator<Item = &'a HostPort>) -> Entries {
    let of_port = |HostPort { port, loopback, proxy }: &HostPort| {
        let [protocol, number] = port.fields();
        let translated = match *loopback {
            None => Some(PORTS.element(&[protocol, number], &[])),
            Some(address) => address
                .is_ipv4()
                .then(|| LOOPBACK_PORTS.element(&[protocol, number, Field::Address(address)], &[])),
        };
        let proxy = proxy.map(|to| [Field::Address((*to.ip()).into()), Field::Port(to.port())]);
        translated.into_iter().chain(proxy.map(|to| PROXY_PORTS.element(&[protocol, number], &to)))
    };
    ports.into_iter().flat_map(of_port).collect()
}

fn read(elements: &mut Elements) -> Result<Entries> {
    let mut found = Entries::new();
    for set in [PORTS, LOOPBACK_PORTS, PROXY_PORTS] {
        elements.list(set.name(), |element| {
            found.insert(Key::Element(set, element.key.into()), Value::Bytes(element.value.into()));
        })?;
    }
    Ok(found)
}

fn udp_numbers<'a>(keys: impl Iterator<Item = &'a Key>) -> BTreeSet<u16> {
    let ports = keys.filter_map(|key| match key {
        Key::Element(_, bytes) => Port::decode(bytes),
        _ => None,
    });
    ports.filter(|port| port.is_udp()).map(|port| port.number).collect()
}

/// The text that marks the link as complete.
fn description(router: &Router) -> String {
    let network =
        router.netns.parent().and_then(|directory| directory.file_name()).unwrap_or_default();
    format!("ingress {} mtu {}", network.display(), router.tunnel.mtu)
}

fn link_faults(router: &Router) -> Result<Vec<String>> {
    let definition = &router.definition;
    let mut found = faults::of_host_end(definition)?;
    if found.is_empty() {
        found = netns::run_in(&router.netns, || faults::of_router_end(definition))??;
    }
    Ok(found)
}

fn is_connected(router: &Router) -> Result<bool> {
    Ok(Netlink::open()?.link_alias(HostLink::NAME)? == Some(description(router))
        && link_faults(router)?.is_empty())
}

fn connect(router: &Router) -> Result<()> {
    if is_connected(router)? {
        return Ok(());
    }
    let mut netlink = Netlink::open()?;
    netlink.delete_link(HostLink::NAME)?;
    let own = netns::open("/proc/thread-self/ns/net".as_ref())?;
    let other = netns::open(&router.netns)?;
    netlink.add_veth_between(
        NewLink { name: HostLink::NAME, mac: GATEWAY_MAC, netns: own.as_raw_fd() },
        NewLink { name: HostLink::ROUTER_NAME, mac: ROUTER_MAC, netns: other.as_raw_fd() },
        router.tunnel.mtu,
    )?;
    configure(router.definition.has_ipv6())?;
    let link = netlink.start_link(HostLink::NAME)?;
    let families: Vec<HostLink> = router.definition.families().map(HostLink::of).collect();
    netns::run_in(&router.netns, || -> Result<()> {
        let mut netlink = Netlink::open()?;
        let link = netlink.start_link(HostLink::ROUTER_NAME)?;
        for ends in &families {
            add_address(&mut netlink, link, ends.router)?;
            for table in [MAIN_TABLE, TO_HOST] {
                add_default_route(&mut netlink, link, ends.host.addr(), table)?;
            }
        }
        Ok(())
    })??;
    for ends in &families {
        add_address(&mut netlink, link, ends.host)?;
    }
    Ok(netlink.set_link_alias(link, &description(router))?)
}

fn add_address(netlink: &mut Netlink, link: u32, address: ipnet::IpNet) -> Result<()> {
    netlink.add_address_without_route(link, address)?;
    let destination = address.trunc();
    Ok(netlink.set_route(&Route { destination, link, gateway: None, table: MAIN_TABLE })?)
}

fn configure(has_ipv6: bool) -> Result<()> {
    let name = HostLink::NAME;
    forwarding::enable(IpVersion::V4)?;
    sysctl::set(&format!("ipv4/conf/{name}/route_localnet"), "1")?;
    sysctl::set_if_present(&format!("ipv6/conf/{name}/accept_ra"), "0")?;
    if has_ipv6 {
        sysctl::set(&format!("ipv6/conf/{name}/accept_dad"), "0")?;
        sysctl::set(&format!("ipv6/conf/{name}/disable_ipv6"), "0")?;
        forwarding::enable(IpVersion::V6)?;
    }
    Ok(())
}

/// The rules are consistent between any two statements that could panic.
fn lock(rules: &Mutex<Rules>) -> MutexGuard<'_, Rules> {
    rules.lock()
}

//! Decides where a node goes when its machine's addresses have changed. Pure.
//!
//! Each address follows its own interface. An address that this machine never had, such as a NAT's, is left alone.
//!
//! An interface that has no address when the daemon starts may be late, as a VPN is, or gone for good, as on a replaced
//! machine. The node can't tell which. So it may use another one, but returns as soon as its own is there, and never listens
//! on more than before unless the user says so. Docker requires managers to have fixed addresses.

use std::net::{IpAddr, SocketAddr};

use ipnet::Ipv4Net;
use swarm_network::addresses::HostAddress;
use swarm_network::advertise::{resolve, resolve_advertise};

use crate::state::{Home, SavedMembership};

/// Follows the interfaces of the advertised address and of the data path.
pub(crate) fn follow(saved: &mut SavedMembership, host: &[HostAddress]) {
    let at_home = saved.home.as_ref().and_then(|home| present(home.address, &home.interface, host));
    if let Some(address) = at_home {
        saved.home = None;
        move_to(saved, address, host);
    } else if let Some(address) =
        lost(saved, host).and_then(|old| present(old, &saved.advertise_interface, host))
    {
        move_to(saved, address, host);
    }
    let data_path = saved.data_path_addr.parse().ok();
    if let Some(address) = data_path.and_then(|old| present(old, &saved.data_path_interface, host))
    {
        saved.data_path_addr = address.to_string();
        saved.data_path_interface = interface_of(address, host);
    }
}

/// Like [`follow`], but can also use `--swarm-default-advertise-addr` or the machine's only address.
pub(crate) fn follow_at_start(
    saved: &mut SavedMembership,
    host: &[HostAddress],
    default_advertise: &str,
    managed: &[Ipv4Net],
) {
    let is_chosen = !default_advertise.is_empty();
    if !is_chosen {
        follow(saved, host);
    }
    let listens_on_all =
        saved.listen_addr.parse().is_ok_and(|listen: SocketAddr| listen.ip().is_unspecified());
    if let Some(old) = lost(saved, host).filter(|_| is_chosen || listens_on_all)
        && let Ok(address) = resolve_advertise("", default_advertise, host, managed)
    {
        let interface = if is_chosen { String::new() } else { saved.advertise_interface.clone() };
        saved.home.get_or_insert(Home { address: old, interface });
        move_to(saved, address, host);
    }
    follow(saved, host);
}

/// The advertised address, if the machine had it and has lost it.
pub(crate) fn lost(saved: &SavedMembership, host: &[HostAddress]) -> Option<IpAddr> {
    let advertised = saved.advertise_addr.parse::<SocketAddr>().ok()?.ip();
    (!saved.advertise_interface.is_empty() && interface_of(advertised, host).is_empty())
        .then_some(advertised)
}

/// The interface that has an address; empty if none has.
pub(crate) fn interface_of(address: IpAddr, host: &[HostAddress]) -> String {
    let found = host.iter().find(|own| own.address.addr() == address);
    found.map_or_default(|own| own.interface.clone())
}

/// The address if the machine has it, or else the interface's only address of the same family.
fn present(address: IpAddr, interface: &str, host: &[HostAddress]) -> Option<IpAddr> {
    if !interface_of(address, host).is_empty() {
        return Some(address);
    }
    // Every interface has a link-local IPv6 address before it gets its real one.
    let is_candidate = |own: &&HostAddress| match own.address.addr() {
        IpAddr::V4(_) => address.is_ipv4(),
        IpAddr::V6(own) => address.is_ipv6() && !own.is_unicast_link_local(),
    };
    let candidates: Vec<HostAddress> = host.iter().filter(is_candidate).cloned().collect();
    resolve(interface, &candidates, false).ok()
}

fn move_to(saved: &mut SavedMembership, address: IpAddr, host: &[HostAddress]) {
    let Ok(old) = saved.advertise_addr.parse::<SocketAddr>() else { return };
    // A manager that listened only on the old address now listens only on the new one.
    if let Ok(listen) = saved.listen_addr.parse::<SocketAddr>()
        && listen.ip() == old.ip()
    {
        saved.listen_addr = SocketAddr::new(address, listen.port()).to_string();
    }
    saved.advertise_addr = SocketAddr::new(address, old.port()).to_string();
    saved.seen_address = saved.seen_address.filter(|_| address == old.ip());
    if let Some(own) = host.iter().find(|own| own.address.addr() == address) {
        saved.advertise_interface.clone_from(&own.interface);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `eth0=10.0.0.1`.
    fn host(words: &str) -> Vec<HostAddress> {
        let address = |word: &str| {
            let (interface, address) = word.split_once('=').expect("name=address");
            let address = address.parse::<IpAddr>().expect("an address").into();
            HostAddress { interface: interface.to_owned(), address, up: true, device: true }
        };
        words.split_whitespace().map(address).collect()
    }

    /// A node that was set up on the address 10.0.0.1 of `vpn`.
    fn saved(listen: &str) -> SavedMembership {
        let mut saved =
            SavedMembership::new(format!("{listen}:2377"), "10.0.0.1:2377".into(), String::new());
        saved.advertise_interface = "vpn".into();
        saved
    }

    fn place(saved: &SavedMembership) -> String {
        format!("{} {}", saved.advertise_addr, saved.listen_addr).replace(":2377", "")
    }

    #[test]
    fn a_running_node_follows_only_its_own_interface() {
        for (interface, now, expect) in [
            ("vpn", "vpn=10.0.0.2", "10.0.0.2 10.0.0.2"),
            ("", "vpn=10.0.0.2", "10.0.0.1 10.0.0.1"),
            ("vpn", "vpn=10.0.0.2 vpn=10.0.0.3", "10.0.0.1 10.0.0.1"),
            ("vpn", "eth0=10.0.0.2", "10.0.0.1 10.0.0.1"),
            ("vpn", "vpn=10.0.0.1 vpn=10.0.0.2", "10.0.0.1 10.0.0.1"),
            ("vpn", "", "10.0.0.1 10.0.0.1"),
        ] {
            let mut saved = saved("10.0.0.1");
            saved.advertise_interface = interface.into();
            follow(&mut saved, &host(now));
            assert_eq!(place(&saved), expect, "{interface} {now}");
        }
    }

    #[test]
    fn a_node_returns_to_an_interface_that_was_late() {
        for (listen, default, meanwhile, later, expect) in [
            ("10.0.0.1", "", "10.0.0.1 10.0.0.1", "vpn=10.0.0.1", "10.0.0.1 10.0.0.1"),
            ("10.0.0.1", "", "10.0.0.1 10.0.0.1", "vpn=10.0.0.2", "10.0.0.2 10.0.0.2"),
            ("0.0.0.0", "", "192.0.2.1 0.0.0.0", "vpn=10.0.0.1", "10.0.0.1 0.0.0.0"),
            ("0.0.0.0", "", "192.0.2.1 0.0.0.0", "vpn=10.0.0.2", "10.0.0.2 0.0.0.0"),
            ("10.0.0.1", "eth0", "192.0.2.1 192.0.2.1", "vpn=10.0.0.1", "10.0.0.1 10.0.0.1"),
            ("10.0.0.1", "eth0", "192.0.2.1 192.0.2.1", "vpn=10.0.0.2", "192.0.2.1 192.0.2.1"),
        ] {
            let mut saved = saved(listen);
            for _boot in 0..2 {
                follow_at_start(&mut saved, &host("eth0=192.0.2.1"), default, &[]);
                assert_eq!(place(&saved), meanwhile, "{listen} {default}");
            }
            follow(&mut saved, &host(&format!("eth0=192.0.2.1 {later}")));
            assert_eq!(place(&saved), expect, "{listen} {default} {later}");
        }
    }

    #[test]
    fn the_data_path_follows_its_interface() {
        let mut saved = saved("0.0.0.0");
        saved.data_path_addr = "fd00::1".into();
        for (now, expect) in [
            ("eth1=fd00::2", "fd00::1"),
            ("eth1=fd00::1", "fd00::1"),
            ("eth0=fd00::3 eth1=fe80::1", "fd00::1"),
            ("eth0=fd00::3 eth1=fe80::1 eth1=fd00::2", "fd00::2"),
        ] {
            follow(&mut saved, &host(now));
            assert_eq!(saved.data_path_addr, expect, "{now}");
        }
    }
}

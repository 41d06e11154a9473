//! Chooses the address of a container on the bridge. No side effects: only a set of addresses.
//!
//! As in Docker, a container gets the lowest free address. So one that restarts usually has its old address again, and
//! users can give high addresses to containers of their choice.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

use ipnet::IpNet;

use crate::{Error, Result};

/// An address of one family.
pub trait Address: Copy + Into<IpAddr> {
    /// The address with this number.
    fn from_number(number: u128) -> Self;
}

impl Address for Ipv4Addr {
    fn from_number(number: u128) -> Self {
        Self::from_bits(number as u32)
    }
}

impl Address for Ipv6Addr {
    fn from_number(number: u128) -> Self {
        Self::from_bits(number)
    }
}

/// The addresses of one subnet.
#[derive(Debug, Clone)]
pub struct Ipam<A = Ipv4Addr> {
    subnet: IpNet,
    /// The addresses for containers that do not ask for a specific one.
    dynamic: RangeInclusive<u128>,
    used: BTreeSet<u128>,
    family: PhantomData<A>,
}

impl<A: Address> Ipam<A> {
    /// A pool in which all addresses of the subnet are free except the gateway's.
    pub fn new(subnet: impl Into<IpNet>, gateway: A) -> Self {
        let subnet = subnet.into().trunc();
        Self {
            subnet,
            dynamic: hosts(subnet),
            used: BTreeSet::from([number(gateway)]),
            family: PhantomData,
        }
    }

    /// Applies `--ip-range` and `--aux-address`. Skips the ranges and addresses of other subnets.
    #[must_use]
    pub fn restricted(mut self, ranges: &[IpNet], reserved: &[IpAddr]) -> Self {
        if let Some(range) = ranges.iter().find(|range| self.subnet.contains(*range)) {
            let (first, last) = self.dynamic.into_inner();
            self.dynamic = first.max(number(range.network()))..=last.min(number(range.broadcast()));
        }
        let reserved = reserved.iter().filter(|address| self.subnet.contains(*address));
        self.used.extend(reserved.map(|address| number(*address)));
        self
    }

    /// Assigns the lowest free address.
    pub fn allocate_lowest(&mut self) -> Result<A> {
        let lowest = self.dynamic.clone().find(|address| !self.used.contains(address));
        let lowest = lowest.ok_or(Error::AddressesExhausted(self.subnet))?;
        self.used.insert(lowest);
        Ok(A::from_number(lowest))
    }

    /// Takes a specific address.
    pub fn reserve(&mut self, address: A) -> Result<()> {
        if !is_host(self.subnet, address.into()) {
            return Err(Error::AddressOutside { address: address.into(), subnet: self.subnet });
        }
        if !self.used.insert(number(address)) {
            return Err(Error::AddressInUse(address.into()));
        }
        Ok(())
    }

    /// Releases an address.
    pub fn release(&mut self, address: A) {
        self.used.remove(&number(address));
    }
}

/// Whether a host in the subnet may have this address.
pub fn is_host(subnet: IpNet, address: IpAddr) -> bool {
    subnet.contains(&address) && hosts(subnet).contains(&number(address))
}

/// Whether a subnet has only two addresses, both of which are for hosts (RFC 3021).
pub fn is_point_to_point(subnet: IpNet) -> bool {
    subnet.prefix_len() + 1 == subnet.max_prefix_len()
}

/// The addresses that a host may have. IPv6 has no broadcast address.
fn hosts(subnet: IpNet) -> RangeInclusive<u128> {
    if is_point_to_point(subnet) {
        return number(subnet.network())..=number(subnet.broadcast());
    }
    let broadcast = u128::from(subnet.addr().is_ipv4());
    number(subnet.network()).saturating_add(1)
        ..=number(subnet.broadcast()).saturating_sub(broadcast)
}

fn number(address: impl Into<IpAddr>) -> u128 {
    match address.into() {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use ipnet::Ipv4Net;

    use super::*;

    fn ipam(subnet: &str) -> Ipam {
        let subnet: Ipv4Net = subnet.parse().expect("a subnet");
        Ipam::new(subnet, subnet.hosts().next().expect("a gateway"))
    }

    fn take(ipam: &mut Ipam, count: usize) -> Vec<String> {
        (0..count)
            .map(|_| ipam.allocate_lowest().map_or_else(|e| e.to_string(), |a| a.to_string()))
            .collect()
    }

    #[test]
    fn the_lowest_free_address_is_assigned() {
        let mut ipam = ipam("10.0.0.0/29");
        assert_eq!(take(&mut ipam, 3), ["10.0.0.2", "10.0.0.3", "10.0.0.4"]);
        ipam.release(Ipv4Addr::new(10, 0, 0, 3));
        assert_eq!(take(&mut ipam, 3), ["10.0.0.3", "10.0.0.5", "10.0.0.6"]);
        assert_eq!(
            take(&mut ipam, 1),
            ["no available IPv4 addresses on this network's address pools: 10.0.0.0/29"]
        );
    }

    #[test]
    fn reserve_refuses() {
        for (address, expect) in [
            ("10.0.0.2", "ok"),
            ("10.0.0.1", "Address already in use"),
            ("10.0.0.0", "invalid address 10.0.0.0: it does not belong to the subnet 10.0.0.0/29"),
            ("10.0.0.7", "invalid address 10.0.0.7: it does not belong to the subnet 10.0.0.0/29"),
            ("10.0.1.2", "invalid address 10.0.1.2: it does not belong to the subnet 10.0.0.0/29"),
        ] {
            let result = ipam("10.0.0.0/29").reserve(address.parse().expect("an address"));
            assert_eq!(
                result.map_or_else(|e| e.to_string(), |()| "ok".into()),
                expect,
                "{address}"
            );
        }
    }

    #[test]
    fn reserved_addresses_are_skipped() {
        let mut ipam = ipam("10.0.0.0/29");
        ipam.reserve(Ipv4Addr::new(10, 0, 0, 2)).expect("free");
        assert_eq!(take(&mut ipam, 1), ["10.0.0.3"]);
    }

    #[test]
    fn a_range_limits_only_dynamic_addresses() {
        let ranges = ["fd00::/80", "10.0.0.252/30"].map(|range| range.parse().expect("a range"));
        let mut ipam = ipam("10.0.0.0/24").restricted(&ranges, &[[10, 0, 0, 253].into()]);
        assert_eq!(take(&mut ipam, 2), ["10.0.0.252", "10.0.0.254"]);
        ipam.allocate_lowest().expect_err("the range is full");
        ipam.reserve(Ipv4Addr::new(10, 0, 0, 9)).expect("outside the range");
    }
}

//! Tells the addresses of the Internet from those of private networks.

use std::net::IpAddr;

/// Whether an address lies outside the ranges of private networks, carriers' NATs, links and the machine itself.
#[must_use]
pub fn is_public(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_private = match address {
        IpAddr::V4(v4) => {
            let is_shared = matches!(v4.octets(), [100, 64..128, ..]);
            v4.is_private() || v4.is_link_local() || is_shared
        }
        IpAddr::V6(v6) => v6.is_unique_local() || v6.is_unicast_link_local(),
    };
    !(is_private || address.is_loopback() || address.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_public_from_private_addresses() {
        for (addresses, expect) in [
            ("198.51.100.1 100.128.0.1 172.32.0.1 2001:db8::1", true),
            ("10.0.0.1 172.31.0.1 192.168.0.1 100.64.0.1 169.254.0.1 127.0.0.1 0.0.0.0", false),
            ("fd00::1 fe80::1 ::1 ::ffff:10.0.0.1", false),
        ] {
            for address in addresses.split(' ') {
                assert_eq!(is_public(address.parse().expect("an address")), expect, "{address}");
            }
        }
    }
}

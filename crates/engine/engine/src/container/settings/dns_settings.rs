//! Validates the settings that go into a container's `/etc/resolv.conf`.
//!
//! Docker's CLI checks servers and domains with these messages, but other clients send them unchecked. Empty values are
//! allowed, since Compose sends them for unset variables.

use std::net::{IpAddr, Ipv6Addr};

use bollard_stubs::models::HostConfig;
use swarm_base::error::{Error, Result};

/// The longest domain name, with its final dot.
const DOMAIN_BYTES_MAX: usize = 254;

pub(crate) fn check(host: &HostConfig) -> Result<()> {
    check_each(&host.dns, is_address, "is not an ip address")?;
    check_each(&host.dns_search, is_search_list, "is not a valid domain")?;
    check_each(&host.dns_options, |text| !text.contains(char::is_control), "is not a DNS option")
}

fn check_each(list: &Option<Vec<String>>, is_valid: fn(&str) -> bool, problem: &str) -> Result<()> {
    match list.iter().flatten().find(|text| !text.is_empty() && !is_valid(text)) {
        Some(text) => Err(Error::invalid(format!("{} {problem}", text.escape_debug()))),
        None => Ok(()),
    }
}

/// An IPv6 address may name its interface.
fn is_address(text: &str) -> bool {
    let text = text.trim_matches(' ');
    match text.split_once('%') {
        Some((address, zone)) => address.parse::<Ipv6Addr>().is_ok() && is_name(zone),
        None => text.parse::<IpAddr>().is_ok(),
    }
}

/// The file separates domains with spaces, so one value may hold several.
fn is_search_list(text: &str) -> bool {
    text.split(' ').all(is_name)
}

fn is_name(text: &str) -> bool {
    text.len() <= DOMAIN_BYTES_MAX
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_what_a_resolver_cannot_use() {
        for (server, search, option, expect) in [
            ("9.9.9.9", "example.org.", "ndots:2", None),
            ("fe80::1%eth0", ".", "", None),
            ("", "a.test my_zone", "", None),
            ("dns.test", "", "", Some("dns.test is not an ip address")),
            ("9.9.9.9:53", "", "", Some("9.9.9.9:53 is not an ip address")),
            ("", "a\nnameserver x", "", Some("a\\nnameserver x is not a valid domain")),
            ("", "a,b", "", Some("a,b is not a valid domain")),
            ("", "", "a\n", Some("a\\n is not a DNS option")),
        ] {
            let list = |text: &str| Some(vec![text.to_owned()]);
            let host = HostConfig {
                dns: list(server),
                dns_search: list(search),
                dns_options: list(option),
                ..HostConfig::default()
            };
            assert_eq!(check(&host).err().map(|error| error.to_string()).as_deref(), expect);
        }
    }
}

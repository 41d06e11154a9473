//! Checks the requested settings of an endpoint: addresses, aliases, links and options. Pure.

use std::net::IpAddr;

use bollard_stubs::models::EndpointSettings;
use swarm_base::error::{Error, Result};
use swarm_network::AttachRequest;
use swarm_network::ipam::is_host;

use crate::network::{Network, check_interface_name, is_predefined, parse_optional};

/// The limit for the aliases, links and link-local addresses of an endpoint. The DNS server serves no other container
/// while it indexes them.
const ENTRIES_MAX: usize = 1000;
/// The limit for each of them. A link has two names, and a name in DNS has at most 253 bytes.
const ENTRY_BYTES_MAX: usize = 512;
const INTERFACE_OPTION: &str = "com.docker.network.endpoint.ifname";

/// The part of a request that the settings determine. The network need not exist yet.
pub(crate) fn parse(
    name: &str,
    network: Option<&Network>,
    settings: &EndpointSettings,
) -> Result<AttachRequest> {
    let ipam = settings.ipam_config.clone().unwrap_or_default();
    let lists = [&settings.aliases, &settings.links, &ipam.link_local_ips];
    if lists.into_iter().flatten().any(|list| list.len() > ENTRIES_MAX) {
        return Err(Error::invalid(format!(
            "an endpoint may have at most {ENTRIES_MAX} aliases, links and link-local addresses"
        )));
    }
    if lists.into_iter().flatten().flatten().any(|entry| entry.len() > ENTRY_BYTES_MAX) {
        return Err(Error::invalid(format!(
            "an alias or a link may have at most {ENTRY_BYTES_MAX} bytes"
        )));
    }
    super::endpoint_sysctls::parse(settings)?;
    let request = AttachRequest {
        ipv4: parse_optional("IPv4 address", ipam.ipv4_address.as_deref())?,
        ipv6: parse_optional("IPv6 address", ipam.ipv6_address.as_deref())?,
        mac: parse_optional("MAC address", settings.mac_address.as_deref())?,
        link_local: ipam
            .link_local_ips
            .iter()
            .flatten()
            .map(|text| link_local(text))
            .collect::<Result<_>>()?,
        interface: interface(settings).cloned(),
        ..AttachRequest::default()
    };
    if let Some(mac) = request.mac.filter(|mac| mac.0 == [0; 6] || mac.0[0] & 1 == 1) {
        return Err(Error::invalid(format!("invalid MAC address: {mac} is not a unicast address")));
    }
    request.interface.as_deref().map(check_interface_name).transpose()?;
    if request.interface.as_deref() == Some("lo") {
        return Err(Error::invalid("invalid interface name \"lo\": it belongs to the loopback"));
    }
    for address in request.ipv4.map(IpAddr::V4).into_iter().chain(request.ipv6.map(IpAddr::V6)) {
        if is_predefined(name) {
            return Err(Error::invalid(
                "user specified IP address is supported on user defined networks only",
            ));
        }
        if network.is_some_and(|n| {
            !n.definition.subnets.iter().any(|subnet| is_host(subnet.prefix, address))
        }) {
            return Err(Error::invalid(format!(
                "Invalid address {address}: It does not belong to any of this network's subnets"
            )));
        }
    }
    Ok(request)
}

/// The requested name of the container's interface.
pub(crate) fn interface(settings: &EndpointSettings) -> Option<&String> {
    settings.driver_opts.as_ref()?.get(INTERFACE_OPTION)
}

/// Keeps what a client may ask for. Clients that copy a container also send the state of its endpoint.
pub(crate) fn requested(settings: EndpointSettings) -> EndpointSettings {
    let EndpointSettings {
        ipam_config, links, mac_address, aliases, driver_opts, gw_priority, ..
    } = settings;
    EndpointSettings {
        ipam_config,
        links,
        mac_address,
        aliases,
        driver_opts,
        gw_priority,
        ..EndpointSettings::default()
    }
}

/// Splits `NAME`, `NAME:ALIAS` or `/NAME:/PARENT/ALIAS` into the name and the alias.
pub(crate) fn split_link(link: &str) -> (&str, &str) {
    let (name, alias) = link.split_once(':').unwrap_or((link, link));
    (name.trim_start_matches('/'), alias.rsplit('/').next().unwrap_or(alias))
}

fn link_local(text: &str) -> Result<IpAddr> {
    match text.parse() {
        Ok(IpAddr::V4(address)) if address.is_link_local() => Ok(address.into()),
        Ok(IpAddr::V6(address)) if address.is_unicast_link_local() => Ok(address.into()),
        _ => Err(Error::invalid(format!("invalid link-local IP address: {text}"))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_what_is_wrong() {
        let address = |text| json!({ "IPAMConfig": { "IPv4Address": text } });
        for (network, settings, expect) in [
            ("bridge", json!({ "MacAddress": "02:42:AC:11:00:99" }), "Some(02:42:ac:11:00:99)"),
            ("bridge", json!({ "MacAddress": "x" }), "invalid MAC address: x"),
            ("bridge", json!({ "MacAddress": "ff:ff:ff:ff:ff:ff" }), "invalid MAC address: ff"),
            ("bridge", address(""), "None"),
            ("bridge", address("172.17.0.9"), "user specified IP address is supported on user"),
            ("own", address("fd00::1"), "invalid IPv4 address: fd00::1"),
            (
                "own",
                json!({ "IPAMConfig": { "LinkLocalIPs": ["10.0.0.1"] } }),
                "invalid link-local",
            ),
            ("own", json!({ "Aliases": ["a".repeat(513)] }), "an alias or a link may have"),
            ("own", json!({ "Aliases": vec!["a"; 1001] }), "an endpoint may have at most 1000"),
            (
                "own",
                json!({ "DriverOpts": { INTERFACE_OPTION: "../x" } }),
                "invalid interface name",
            ),
        ] {
            let parsed = parse(network, None, &serde_json::from_value(settings).expect("settings"));
            let text = parsed
                .map_or_else(|error| error.to_string(), |request| format!("{:?}", request.mac));
            assert!(text.starts_with(expect), "{text}");
        }
    }
}

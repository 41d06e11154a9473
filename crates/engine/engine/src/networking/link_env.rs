//! The environment variables that describe a linked container, as Docker's documentation of legacy links lists them.

use std::net::Ipv4Addr;

use bollard_stubs::models::ContainerConfig;

use crate::container::network::ports::parse_port;

/// `parent` is the name of the container that gets the variables.
pub(super) fn variables(
    parent: &str,
    alias: &str,
    address: Ipv4Addr,
    linked: &ContainerConfig,
) -> Vec<String> {
    let prefix = alias.to_uppercase().replace('-', "_");
    let mut ports: Vec<_> =
        linked.exposed_ports.iter().flatten().filter_map(|port| parse_port(port).ok()).collect();
    ports.sort_by_key(|(number, protocol)| (*protocol, *number));
    let mut all = Vec::new();
    let mut set = |name: &str, value: String| all.push(format!("{prefix}_{name}={value}"));
    let url = |(number, protocol)| format!("{protocol}://{address}:{number}");
    let name = |(number, protocol)| format!("PORT_{number}_{protocol}").to_uppercase();
    if let Some(first) = ports.first() {
        set("PORT", url(*first));
    }
    for &port in &ports {
        let name = name(port);
        set(&name, url(port));
        set(&format!("{name}_ADDR"), address.to_string());
        set(&format!("{name}_PORT"), port.0.to_string());
        set(&format!("{name}_PROTO"), port.1.to_string());
    }
    for range in ports.chunk_by(|a, b| a.1 == b.1 && a.0.checked_add(1) == Some(b.0)) {
        let &[first, .., last] = range else { continue };
        for (end, port) in [("START", first), ("END", last)] {
            set(&format!("{}_{end}", name(first)), url(port));
            set(&format!("{}_PORT_{end}", name(first)), port.0.to_string());
        }
    }
    set("NAME", format!("/{parent}/{alias}"));
    for (name, value) in linked.env.iter().flatten().filter_map(|variable| variable.split_once('='))
    {
        if !["HOME", "PATH"].contains(&name) {
            set(&format!("ENV_{name}"), value.to_owned());
        }
    }
    all
}

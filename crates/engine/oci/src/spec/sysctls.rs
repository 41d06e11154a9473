//! Kernel settings in a container's namespaces.

use std::collections::HashMap;
use std::fs;

use bollard_stubs::models::HostConfig;

use super::input::NetworkNamespace;

/// Without it, only root may open a port below 1024.
const PORTS: (&str, &str) = ("net.ipv4.ip_unprivileged_port_start", "0");
/// Without it, ping requires a capability.
const PING: (&str, &str) = ("net.ipv4.ping_group_range", "0 2147483647");

/// The user's settings and, if the container has its own network namespace, Docker's defaults.
pub(super) fn sysctls(
    host: &HostConfig,
    network: &NetworkNamespace,
    maps_all_groups: bool,
) -> HashMap<String, String> {
    let mut all = host.sysctls.clone().unwrap_or_default();
    // The kernel accepts names with dots and with slashes.
    let is_set = |name: &str| all.keys().any(|key| key.replace('/', ".") == name);
    let defaults =
        [(PORTS, true), (PING, maps_all_groups)].into_iter().filter(|((name, _), possible)| {
            *possible
                && matches!(network, NetworkNamespace::Fresh | NetworkNamespace::Path(_))
                && !is_set(name)
        });
    let defaults: Vec<_> =
        defaults.map(|((name, value), _)| (name.to_owned(), value.to_owned())).collect();
    all.extend(defaults);
    all
}

/// Whether all group IDs are mapped here, which is only false in a user namespace. The kernel refuses a range with
/// unmapped ones.
pub fn maps_all_groups() -> bool {
    let map = fs::read_to_string("/proc/self/gid_map").unwrap_or_default();
    map.split_whitespace().eq(["0", "0", "4294967295"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_apply_to_private_networks_unless_overridden() {
        let own = NetworkNamespace::Path("/run/netns/a".into());
        let ports = "net.ipv4.ip_unprivileged_port_start";
        let ping = "net.ipv4.ping_group_range";
        let all_groups = "0 2147483647";
        for (set, network, maps_all_groups, expect) in [
            (None, &own, true, vec![(ports, "0"), (ping, all_groups)]),
            (None, &NetworkNamespace::Fresh, true, vec![(ports, "0"), (ping, all_groups)]),
            (None, &NetworkNamespace::Host, true, vec![]),
            (None, &own, false, vec![(ports, "0")]),
            (Some((ports, "1024")), &own, true, vec![(ports, "1024"), (ping, all_groups)]),
            (Some((ping, "1 0")), &own, true, vec![(ports, "0"), (ping, "1 0")]),
            (
                Some(("net/ipv4/ping_group_range", "1 0")),
                &own,
                true,
                vec![("net/ipv4/ping_group_range", "1 0"), (ports, "0")],
            ),
        ] {
            let text = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
            let host = HostConfig {
                sysctls: set.map(|set| HashMap::from([text(set)])),
                ..HostConfig::default()
            };
            let expect: HashMap<String, String> = expect.into_iter().map(text).collect();
            assert_eq!(sysctls(&host, network, maps_all_groups), expect, "{set:?} {network:?}");
        }
    }
}

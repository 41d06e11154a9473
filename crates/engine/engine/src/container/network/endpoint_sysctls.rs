//! The endpoint option `com.docker.network.endpoint.sysctls`: kernel settings of a container's interface.
//!
//! Users can't know the interface's name in advance, so they write `IFNAME` in its place.

use bollard_stubs::models::EndpointSettings;
use swarm_base::error::{Error, Result};

const OPTION: &str = "com.docker.network.endpoint.sysctls";

/// `net.FAMILY.GROUP.IFNAME.NAME=VALUE`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Setting<'a> {
    pub(crate) family: &'a str,
    pub(crate) group: &'a str,
    pub(crate) name: &'a str,
    pub(crate) value: &'a str,
}

/// Reads the settings of an endpoint, which are separated by commas.
pub(crate) fn parse(settings: &EndpointSettings) -> Result<Vec<Setting<'_>>> {
    let list = settings.driver_opts.as_ref().and_then(|options| options.get(OPTION));
    let read = |text| {
        setting(text).ok_or_else(|| {
            Error::invalid(format!(
                "unrecognised network interface sysctl '{text}'; represent 'net.X.Y.ethN.Z=V' as 'net.X.Y.IFNAME.Z=V', \
                 'X' must be 'ipv4', 'ipv6' or 'mpls'"
            ))
        })
    };
    list.into_iter().flat_map(|list| list.split(',')).map(read).collect()
}

/// Whether the settings turn IPv6 off on the endpoint.
pub(crate) fn disables_ipv6(settings: &EndpointSettings) -> bool {
    let off = Setting { family: "ipv6", group: "conf", name: "disable_ipv6", value: "1" };
    parse(settings).is_ok_and(|all| all.contains(&off))
}

fn setting(text: &str) -> Option<Setting<'_>> {
    let (key, value) = text.split_once('=')?;
    let parts: Vec<&str> = key.split('.').collect();
    let ["net", family @ ("ipv4" | "ipv6" | "mpls"), group, interface, name] = parts[..] else {
        return None;
    };
    // The parts become a path.
    let is_word = |part: &str| !part.is_empty() && !part.contains('/');
    (interface.eq_ignore_ascii_case("IFNAME") && is_word(group) && is_word(name))
        .then_some(Setting { family, group, name, value })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_of_the_interface_are_accepted() {
        let expect = Setting { family: "ipv4", group: "conf", name: "rp_filter", value: "2" };
        assert_eq!(setting("net.ipv4.conf.ifname.rp_filter=2"), Some(expect));
        for text in [
            "net.ipv4.conf.eth0.rp_filter=2",
            "net.ipv4.conf.IFNAME.rp_filter",
            "net.core.conf.IFNAME.x=1",
            "net.ipv4./.IFNAME.x=1",
            "net.ipv4.conf.IFNAME.../../x=1",
            "",
        ] {
            assert_eq!(setting(text), None, "{text}");
        }
    }
}

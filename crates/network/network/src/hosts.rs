//! The content of a container's `/etc/hosts`: loopback names, then the user's entries, then the container's own name.

use std::net::IpAddr;

/// Docker's name for "an address of the host", allowed in place of an address.
const HOST_GATEWAY: &str = "host-gateway";

/// Lines that every container has.
const LOOPBACK: &str = "127.0.0.1\tlocalhost\n\
    ::1\tlocalhost ip6-localhost ip6-loopback\n\
    fe00::\tip6-localnet\n\
    ff00::\tip6-mcastprefix\n\
    ff02::1\tip6-allnodes\n\
    ff02::2\tip6-allrouters\n";

/// The input for the file.
#[derive(Debug, Clone, Default)]
pub struct Hosts<'a> {
    /// The container's addresses; none with the `host` and `none` networks.
    pub addresses: &'a [IpAddr],
    /// Its host name. If it includes a domain, the short name follows on the same line.
    pub hostname: &'a str,
    /// `--add-host` entries, `name:address` or `name=address`; the address may be in brackets or `host-gateway`.
    pub extra: &'a [String],
    /// The address and the names of each linked container.
    pub links: &'a [(IpAddr, String)],
    /// The addresses that replace `host-gateway`.
    pub host_gateways: &'a [IpAddr],
    /// Whether the container has turned IPv6 off.
    pub is_without_ipv6: bool,
}

/// Why an extra host can't be written, with Docker's messages.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HostsError {
    /// The name or the address is missing.
    #[error("bad format for add-host: {0:?}")]
    BadFormat(String),
    /// The address is invalid.
    #[error("invalid IP address in add-host: {0:?}")]
    BadAddress(String),
    /// `host-gateway` is used, but there is no bridge.
    #[error("unable to derive the IP value for host-gateway")]
    NoHostGateway,
}

impl Hosts<'_> {
    /// The file's content.
    pub fn text(&self) -> Result<String, HostsError> {
        let mut text = LOOPBACK.to_owned();
        if self.is_without_ipv6 {
            text = LOOPBACK.split_inclusive('\n').filter(|line| !line.contains(':')).collect();
        }
        for entry in self.extra {
            let (name, address) = split(entry)?;
            for address in self.resolve(address)? {
                text.push_str(&format!("{address}\t{name}\n"));
            }
        }
        Ok(text + &self.container_lines())
    }

    fn container_lines(&self) -> String {
        let mut text = String::new();
        for (address, names) in self.links {
            text.push_str(&format!("{address}\t{names}\n"));
        }
        for address in self.addresses {
            text.push_str(&format!("{address}\t{}\n", self.own_names()));
        }
        text
    }

    /// Updates the lines for the container itself and its links in an existing file. Keeps all other lines, since the
    /// container may have added them.
    pub fn update(&self, present: &str, removed: &[IpAddr]) -> String {
        let own = self.own_names();
        let is_replaced = |line: &str| {
            let Some((address, names)) = line.split_once('\t') else { return false };
            let is_own = |address| removed.contains(&address) || self.addresses.contains(&address);
            let alias = names.split_once(' ').map(|(alias, _)| alias);
            names == own && address.parse().is_ok_and(is_own)
                || self.links.iter().any(|(_, linked)| linked.split(' ').next() == alias)
        };
        let kept =
            present.lines().filter(|line| !is_replaced(line)).map(|line| format!("{line}\n"));
        kept.collect::<String>() + &self.container_lines()
    }

    fn own_names(&self) -> String {
        match self.hostname.split_once('.') {
            Some((short, _)) => format!("{} {short}", self.hostname),
            None => self.hostname.to_owned(),
        }
    }

    fn resolve(&self, address: &str) -> Result<Vec<IpAddr>, HostsError> {
        if address == HOST_GATEWAY {
            let addresses = Some(self.host_gateways.to_vec()).filter(|all| !all.is_empty());
            return addresses.ok_or(HostsError::NoHostGateway);
        }
        let bare = address.strip_circumfix('[', ']').unwrap_or(address);
        bare.parse().map(|one| vec![one]).map_err(|_| HostsError::BadAddress(address.to_owned()))
    }
}

/// Checks `--add-host` entries without writing anything.
pub fn validate(extra: &[String]) -> Result<(), HostsError> {
    let any = [IpAddr::from([127, 0, 0, 1])];
    Hosts { extra, host_gateways: &any, ..Hosts::default() }.text().map(drop)
}

fn split(entry: &str) -> Result<(&str, &str), HostsError> {
    // The first `=` or `:` is the separator, since an IPv6 address contains colons.
    entry
        .split_once(['=', ':'])
        .filter(|(name, address)| !name.is_empty() && !address.is_empty())
        .ok_or_else(|| HostsError::BadFormat(entry.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(hostname: &str, addresses: &[&str], extra: &[&str], expect: &str) {
        let addresses: Vec<IpAddr> =
            addresses.iter().map(|a| a.parse().expect("an address")).collect();
        let extra: Vec<String> = extra.iter().map(ToString::to_string).collect();
        let hosts = Hosts {
            addresses: &addresses,
            hostname,
            extra: &extra,
            links: &[],
            host_gateways: &[[172, 17, 0, 1].into()],
            is_without_ipv6: false,
        };
        match hosts.text() {
            Ok(text) => assert_eq!(text.strip_prefix(LOOPBACK), Some(expect)),
            Err(error) => assert_eq!(error.to_string(), expect),
        }
    }

    #[test]
    fn an_update_keeps_the_lines_of_others() {
        let addresses = [[10, 0, 1, 2].into()];
        let links = [([10, 0, 0, 9].into(), "db h1".to_owned())];
        let hosts =
            Hosts { addresses: &addresses, hostname: "c1", links: &links, ..Hosts::default() };
        let present = "1.1.1.1\tc1\n10.0.0.3\tdb h1\n10.0.0.2\tc1\n2.2.2.2 mine";
        assert_eq!(
            hosts.update(present, &[[10, 0, 0, 2].into()]),
            "1.1.1.1\tc1\n2.2.2.2 mine\n10.0.0.9\tdb h1\n10.0.1.2\tc1\n"
        );
    }

    #[test]
    fn text() {
        check("c1", &["172.17.0.2"], &[], "172.17.0.2\tc1\n");
        check("c1.example.org", &["172.17.0.2"], &[], "172.17.0.2\tc1.example.org c1\n");
        check("c1", &[], &["db:10.0.0.5"], "10.0.0.5\tdb\n");
        check("c1", &["172.17.0.2"], &["db=10.0.0.5"], "10.0.0.5\tdb\n172.17.0.2\tc1\n");
        check("c1", &[], &["db:fd00::5", "v6=[::1]"], "fd00::5\tdb\n::1\tv6\n");
        check("c1", &[], &["me:host-gateway"], "172.17.0.1\tme\n");
        check("c1", &[], &["db"], "bad format for add-host: \"db\"");
        check("c1", &[], &[":1.2.3.4"], "bad format for add-host: \":1.2.3.4\"");
        check("c1", &[], &["db:1.2.3"], "invalid IP address in add-host: \"1.2.3\"");
    }
}

//! The content of a container's `/etc/resolv.conf`: the host's, without what a container can't use, and with the user's
//! own settings.

use std::net::{IpAddr, Ipv4Addr};

/// Docker's fallback for a host without a name server that a container can reach.
const FALLBACK_SERVERS: [&str; 2] = ["8.8.8.8", "8.8.4.4"];
/// It has these too if the container has IPv6. The C library uses only three servers.
const FALLBACK_SERVERS_V6: [&str; 2] = ["2001:4860:4860::8888", "2001:4860:4860::8844"];

/// The addresses of systemd-resolved.
const SYSTEMD_STUBS: [Ipv4Addr; 2] = [Ipv4Addr::new(127, 0, 0, 53), Ipv4Addr::new(127, 0, 0, 54)];

/// The values of `--dns`, `--dns-search` and `--dns-option`. The host's apply if they are empty.
#[derive(Debug, Clone, Default)]
pub struct Overrides<'a> {
    /// Name servers.
    pub servers: &'a [String],
    /// Search domains; a single `.` means none.
    pub search: &'a [String],
    /// Options.
    pub options: &'a [String],
}

/// Which of the host's name servers a container can reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// Those on IPv4, except on the loopback address.
    Ipv4,
    /// Those on IPv6 too, except on the loopback address and on link-local ones.
    Ipv6,
    /// All: it is on the host's network.
    Host,
}

impl Reach {
    fn includes(self, server: &str) -> bool {
        match server.parse() {
            _ if self == Self::Host => true,
            Ok(IpAddr::V4(address)) => !address.is_loopback(),
            Ok(IpAddr::V6(address)) => {
                self == Self::Ipv6 && !address.is_loopback() && !address.is_unicast_link_local()
            }
            Err(_) => false,
        }
    }

    fn fallback(self) -> Vec<String> {
        let servers = match self {
            Self::Ipv4 => FALLBACK_SERVERS.to_vec(),
            Self::Ipv6 => [FALLBACK_SERVERS, FALLBACK_SERVERS_V6].concat(),
            Self::Host => Vec::new(),
        };
        servers.into_iter().map(str::to_owned).collect()
    }
}

/// Generates the content from the host's file.
pub fn text(host: &str, overrides: &Overrides<'_>, reach: Reach) -> String {
    let mut servers = chosen(overrides.servers, || nameservers(host, reach));
    if servers.is_empty() {
        servers = reach.fallback();
    }
    render(host, overrides, &servers, options(host, overrides))
}

/// The content for a container that uses the embedded DNS server. Unless the options say otherwise, names are tried as
/// they are before the search domains are appended.
pub fn embedded_text(host: &str, overrides: &Overrides<'_>, server: IpAddr) -> String {
    let mut options = options(host, overrides);
    if !options.iter().any(|option| option.starts_with("ndots:")) {
        options.push("ndots:0".to_owned());
    }
    render(host, overrides, &[server.to_string()], options)
}

/// All name servers in the host's file.
pub fn host_servers(host: &str) -> Vec<IpAddr> {
    nameservers(host, Reach::Host).iter().filter_map(|server| server.parse().ok()).collect()
}

/// The file that lists the real name servers, if the host's file names only a local resolver.
pub fn upstream_file(host: &str) -> Option<&'static str> {
    let servers = host_servers(host);
    if servers.is_empty() || !servers.iter().all(IpAddr::is_loopback) {
        None
    } else if SYSTEMD_STUBS.iter().any(|stub| servers.contains(&IpAddr::V4(*stub))) {
        Some("/run/systemd/resolve/resolv.conf")
    } else {
        // NetworkManager writes this file when it runs dnsmasq.
        Some("/run/NetworkManager/no-stub-resolv.conf")
    }
}

/// The search domains of a container.
pub fn search_domains(host: &str, overrides: &Overrides<'_>) -> Vec<String> {
    let search = chosen(overrides.search, || last_words(host, &["search", "domain"]));
    if search == ["."] { Vec::new() } else { search }
}

fn options(host: &str, overrides: &Overrides<'_>) -> Vec<String> {
    chosen(overrides.options, || all_words(host, "options"))
}

fn render(
    host: &str,
    overrides: &Overrides<'_>,
    servers: &[String],
    options: Vec<String>,
) -> String {
    let search = search_domains(host, overrides);
    let mut text: String = servers.iter().map(|server| format!("nameserver {server}\n")).collect();
    for (keyword, words) in [("search", search), ("options", options)] {
        if !words.is_empty() {
            text.push_str(&format!("{keyword} {}\n", words.join(" ")));
        }
    }
    text
}

fn chosen(own: &[String], host: impl FnOnce() -> Vec<String>) -> Vec<String> {
    if own.is_empty() { host() } else { own.to_vec() }
}

fn nameservers(host: &str, reach: Reach) -> Vec<String> {
    directives(host)
        .filter_map(|(keyword, rest)| {
            (keyword == "nameserver").then_some(rest.split_whitespace().next()?)
        })
        .filter(|server| reach.includes(server))
        .map(str::to_owned)
        .collect()
}

/// The words of the last directive, as each replaces the one before.
fn last_words(host: &str, keywords: &[&str]) -> Vec<String> {
    directives(host)
        .filter(|(keyword, _)| keywords.contains(keyword))
        .last()
        .map_or_default(|(_, rest)| words(rest))
}

fn all_words(host: &str, wanted: &str) -> Vec<String> {
    directives(host)
        .filter(|(keyword, _)| *keyword == wanted)
        .flat_map(|(_, rest)| words(rest))
        .collect()
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// Keyword and rest of each line that is not empty or a comment.
fn directives(host: &str) -> impl Iterator<Item = (&str, &str)> {
    host.lines()
        .map(|line| line.split(['#', ';']).next().unwrap_or_default().trim())
        .filter_map(|line| line.split_once(char::is_whitespace))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_resolver_leads_to_its_upstream_file() {
        for (host, expect) in [
            ("nameserver 127.0.0.53\noptions edns0\n", Some("/run/systemd/resolve/resolv.conf")),
            ("nameserver 127.0.1.1\n", Some("/run/NetworkManager/no-stub-resolv.conf")),
            ("nameserver 127.0.0.53\nnameserver 10.0.0.1\n", None),
            ("", None),
        ] {
            assert_eq!(upstream_file(host), expect, "{host}");
        }
    }

    fn strings(words: &[&str]) -> Vec<String> {
        words.iter().map(ToString::to_string).collect()
    }

    fn check(host: &str, dns: &[&str], search: &[&str], options: &[&str], expect: &str) {
        let servers = strings(dns);
        let search = strings(search);
        let options = strings(options);
        let overrides = Overrides { servers: &servers, search: &search, options: &options };
        assert_eq!(text(host, &overrides, Reach::Ipv4), expect, "{host:?}");
    }

    #[test]
    fn on_the_bridge() {
        let host = "# by hand\nnameserver 10.0.0.53 # near\nnameserver 127.0.0.53\nnameserver ::1\n\
                    search a.org b.org\noptions ndots:2\noptions edns0\n";
        check(
            host,
            &[],
            &[],
            &[],
            "nameserver 10.0.0.53\nsearch a.org b.org\noptions ndots:2 edns0\n",
        );
        check(host, &["1.1.1.1"], &["."], &["rotate"], "nameserver 1.1.1.1\noptions rotate\n");
        check(
            host,
            &[],
            &["c.org"],
            &[],
            "nameserver 10.0.0.53\nsearch c.org\noptions ndots:2 edns0\n",
        );
        check("nameserver 127.0.0.53\n", &[], &[], &[], "nameserver 8.8.8.8\nnameserver 8.8.4.4\n");
        check("", &[], &[], &[], "nameserver 8.8.8.8\nnameserver 8.8.4.4\n");
        check(
            "nameserver 1.1.1.1\nsearch a\ndomain b\n",
            &[],
            &[],
            &[],
            "nameserver 1.1.1.1\nsearch b\n",
        );
    }

    #[test]
    fn on_the_hosts_network() {
        let host = "nameserver 127.0.0.53\nnameserver ::1\n";
        assert_eq!(text(host, &Overrides::default(), Reach::Host), host);
        assert_eq!(text("", &Overrides::default(), Reach::Host), "");
    }

    #[test]
    fn with_ipv6() {
        let reachable = "nameserver 2001:db8::53\nnameserver 10.0.0.53\n";
        let host =
            format!("nameserver ::1\nnameserver fe80::1\nnameserver fe80::1%eth0\n{reachable}");
        assert_eq!(text(&host, &Overrides::default(), Reach::Ipv6), reachable);
    }
}

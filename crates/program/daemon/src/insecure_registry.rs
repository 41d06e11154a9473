//! Validates the entries of `--insecure-registry` as dockerd does.

use anyhow::bail;
use axum::http::uri::Authority;
use ipnet::IpNet;
use swarm_http::url::masked;

/// Validates entries and returns them in the form in which they are used and shown.
pub(crate) fn checked(entries: &[String]) -> anyhow::Result<Vec<String>> {
    entries.iter().map(|entry| check(entry)).collect()
}

fn check(entry: &str) -> anyhow::Result<String> {
    let shown = masked(entry);
    let host = match entry.split_once("://") {
        Some((scheme, host)) if ["http", "https"].contains(&&*scheme.to_lowercase()) => host,
        Some(_) => bail!("insecure registry {shown} should not contain '://'"),
        None => entry,
    };
    if let Ok(network) = host.parse::<IpNet>() {
        return Ok(network.trunc().to_string());
    }
    let host = host.trim_end_matches('/');
    match host.parse::<Authority>() {
        Ok(parsed) if parsed.host() == host || (parsed.port().is_some() && !host.contains('@')) => {
            Ok(host.to_owned())
        }
        _ => bail!("insecure registry {shown} is not valid: expected HOST, HOST:PORT or a subnet"),
    }
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn accepts_hosts_and_subnets() {
        for (entry, expect) in [
            ("registry.example", Some("registry.example")),
            ("HTTP://registry.example:5000/", Some("registry.example:5000")),
            ("[fd00::1]:5000", Some("[fd00::1]:5000")),
            ("10.1.2.3/16", Some("10.1.0.0/16")),
            ("ftp://registry.example", None),
            ("10.0.0.0/99", None),
            ("registry.example:http", None),
            ("registry.example/team", None),
            ("user@registry.example:5000", None),
            ("", None),
        ] {
            assert_eq!(check(entry).ok().as_deref(), expect, "{entry}");
        }
    }
}

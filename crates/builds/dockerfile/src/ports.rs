//! The ports of `EXPOSE`.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use crate::error::{Result, refuse};

/// Parses `[[ADDRESS:]HOST_PORT:]PORT[-PORT][/PROTOCOL]` into names such as `80/tcp`. The host's part has no effect.
pub(crate) fn parse(text: &str) -> Result<Vec<String>> {
    let (host, own) = text.rsplit_once(':').unwrap_or(("", text));
    let (address, host_port) = host.rsplit_once(':').unwrap_or(("", host));
    let (numbers, protocol) = own.split_once('/').unwrap_or((own, ""));
    let protocol = if protocol.is_empty() { "tcp".to_owned() } else { protocol.to_lowercase() };
    if !matches!(protocol.as_str(), "tcp" | "udp" | "sctp") {
        return refuse(format!("invalid port: {text:?}: invalid proto: {protocol}"));
    }
    if !address.is_empty() && address.trim_matches(['[', ']']).parse::<IpAddr>().is_err() {
        return refuse(format!("invalid IP address: {address}"));
    }
    if !host_port.is_empty() && range(host_port).is_none() {
        return refuse(format!("invalid hostPort: {host_port}"));
    }
    match range(numbers) {
        Some(range) => Ok(range.map(|number| format!("{number}/{protocol}")).collect()),
        None => refuse(format!("invalid containerPort: {numbers}")),
    }
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
}

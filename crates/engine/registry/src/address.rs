//! The address of a registry, as users give it to `docker login`.

use reqwest::Url;
use swarm_base::error::{Error, Result};
use swarm_docker_values::reference::DEFAULT_DOMAIN;

/// The other names of Docker Hub.
const HUB_NAMES: [&str; 2] = ["index.docker.io", "registry-1.docker.io"];

/// The registry of an address, as image names have it.
pub(super) fn domain(address: &str) -> Result<String> {
    if address.is_empty() {
        return Ok(DEFAULT_DOMAIN.to_owned());
    }
    let rest = ["https://", "http://"].iter().find_map(|scheme| address.strip_prefix(scheme));
    // A scheme without a default port keeps every port.
    let url = Url::parse(&format!("registry://{}", rest.unwrap_or(address))).ok();
    let host = url.as_ref().and_then(Url::host_str).filter(|host| !host.starts_with('.'));
    match (host, url.as_ref().and_then(Url::port)) {
        // The address may contain a password, so the error does not repeat it.
        (None, _) => Err(Error::invalid("unable to parse server address")),
        (Some(host), None) if HUB_NAMES.contains(&host) => Ok(DEFAULT_DOMAIN.to_owned()),
        (Some(host), None) => Ok(host.to_owned()),
        (Some(host), Some(port)) => Ok(format!("{host}:{port}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_name_their_registry() {
        for (address, expect) in [
            ("", Some("docker.io")),
            ("https://index.docker.io/v1/", Some("docker.io")),
            ("registry", Some("registry")),
            ("r.example:443", Some("r.example:443")),
            ("http://user:pw@[::1]:5000/v2/", Some("[::1]:5000")),
            ("r.example:port", None),
            ("https://../x", None),
            ("https:///v2", None),
        ] {
            assert_eq!(domain(address).ok().as_deref(), expect, "{address}");
        }
    }
}

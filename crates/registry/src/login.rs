//! `docker login`: checks credentials with their registry. The client stores them; the daemon does not.

use reqwest::{Method, StatusCode, Url};
use swarm_base::error::{Error, Result};
use swarm_syntax::reference::DEFAULT_DOMAIN;

use super::failure::Failure;
use super::http::PATIENCE;
use super::session::{connect, first_working};
use super::{RegistryAuth, RegistryClient};

/// The other names of Docker Hub.
const HUB_NAMES: [&str; 2] = ["index.docker.io", "registry-1.docker.io"];

impl RegistryClient {
    /// Logs in to the registry at `address`, a host or a URL. Returns the identity token that replaces the password, if
    /// the registry has such tokens.
    pub async fn log_in(&self, address: &str, auth: &RegistryAuth) -> Result<Option<String>> {
        let endpoints = self.config().own_endpoints(&domain(address)?).await?;
        let issued = first_working(endpoints, |endpoint| async move {
            let remote = connect(&endpoint, "", auth)?.with_scopes(Vec::new());
            let status = async {
                remote.log_in().await?;
                let request = remote.request_to(Method::GET, remote.base.clone()).build()?;
                Ok(remote.send_once(request, PATIENCE).await?.status())
            };
            match status.await.map_err(|problem| Failure::at(problem, &remote))? {
                StatusCode::OK => Ok(remote.identity_token()),
                status => Err(Failure::answer(Error::system(format!(
                    "login attempt to {} failed with status: {status}",
                    remote.base
                )))),
            }
        });
        let given = match auth {
            RegistryAuth::Identity(token) => Some(token.clone()),
            _ => None,
        };
        Ok(issued.await?.or(given))
    }
}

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

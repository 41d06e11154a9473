//! `docker login`: checks credentials with their registry. The client stores them; the daemon does not.

use reqwest::{Method, StatusCode};
use swarm_base::error::{Error, Result};

use super::address::domain;
use super::failure::Failure;
use super::http::PATIENCE;
use super::session::{connect, first_working};
use crate::auth::RegistryAuth;
use crate::client::RegistryClient;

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

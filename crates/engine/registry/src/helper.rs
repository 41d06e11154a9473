//! Credential helpers: programs of the node that get fresh credentials for the images of tasks.
//!
//! The protocol is that of the Docker CLI's helpers: `docker-credential-NAME get` reads a registry's address and prints
//! JSON. Only the daemon's settings name the programs and the registries. Their output is never shown or logged.

use std::process::Stdio;
use std::str::FromStr;
use std::time::Duration;

use serde::Deserialize;
use swarm_base::error::{Error, Result, io};
use swarm_docker_values::reference::DEFAULT_DOMAIN;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

use super::address::domain;
use crate::auth::RegistryAuth;

/// Helpers ask a cloud's API, which answers in seconds.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Tokens have a few kilobytes.
const OUTPUT_BYTES_MAX: u64 = 256 * 1024;
/// The address under which helpers know Docker Hub.
const HUB_ADDRESS: &str = "https://index.docker.io/v1/";
/// The user name that marks a secret as an identity token.
const TOKEN_USER: &str = "<token>";

/// The helper of one registry, parsed from `REGISTRY=NAME`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialHelper {
    pub(super) domain: String,
    /// `docker-credential-NAME`, or an absolute path.
    program: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Printed {
    username: String,
    secret: String,
}

impl FromStr for CredentialHelper {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let invalid = || Error::invalid("expected REGISTRY=NAME or REGISTRY=/PATH");
        let (registry, name) = text.split_once('=').ok_or_else(invalid)?;
        let program = match name {
            _ if registry.is_empty() || name.is_empty() => return Err(invalid()),
            path if path.starts_with('/') => path.to_owned(),
            path if path.contains('/') => return Err(invalid()),
            name => format!("docker-credential-{name}"),
        };
        Ok(Self { domain: domain(registry)?, program })
    }
}

impl CredentialHelper {
    pub(super) async fn credentials(&self) -> Result<RegistryAuth> {
        let failed =
            |why: &str| Error::system(format!("credential helper {}: {why}", self.program));
        let ran = tokio::time::timeout(TIMEOUT, self.run()).await;
        let ran =
            ran.map_err(|_| failed(&format!("no answer in {} seconds", TIMEOUT.as_secs())))?;
        let (status, output) = ran.map_err(io(format!("credential helper {}", self.program)))?;
        if !status.success() {
            return Err(failed(&status.to_string()));
        }
        match swarm_http::json::from_bytes(&output) {
            Ok(Printed { username, secret }) if username == TOKEN_USER => {
                Ok(RegistryAuth::Identity(secret))
            }
            Ok(Printed { username, secret }) => Ok(RegistryAuth::Basic(username, secret)),
            Err(_) => Err(failed("its output is not JSON with Username and Secret")),
        }
    }

    async fn run(&self) -> std::io::Result<(std::process::ExitStatus, Vec<u8>)> {
        let mut command = Command::new(&self.program);
        command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.kill_on_drop(true).spawn()?;
        let address = if self.domain == DEFAULT_DOMAIN { HUB_ADDRESS } else { &self.domain };
        if let Some(mut input) = child.stdin.take() {
            // A helper for a single registry need not read it.
            let _ = input.write_all(address.as_bytes()).await;
        }
        let mut output = Vec::new();
        if let Some(printed) = child.stdout.take() {
            printed.take(OUTPUT_BYTES_MAX).read_to_end(&mut output).await?;
        }
        Ok((child.wait().await?, output))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_name_a_registry_and_a_program() {
        for (text, expect) in [
            ("r.example:5000=ecr-login", Some(("r.example:5000", "docker-credential-ecr-login"))),
            ("https://index.docker.io/v1/=/opt/helper", Some(("docker.io", "/opt/helper"))),
            ("r.example=../helper", None),
            ("r.example=", None),
            ("=pass", None),
            ("pass", None),
        ] {
            let helper = text.parse::<CredentialHelper>().ok();
            let parts = helper.as_ref().map(|helper| (&*helper.domain, &*helper.program));
            assert_eq!(parts, expect, "{text}");
        }
    }
}

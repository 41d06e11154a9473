//! Answers the builder's questions from a client's sessions, or from the headers of a classic build.

use std::collections::HashMap;
use std::path::Path;

use bollard_buildkit_proto::moby::buildkit::secrets::v1::{GetSecretRequest, GetSecretResponse};
use bollard_buildkit_proto::moby::filesync::v1::{CredentialsRequest, CredentialsResponse};
use bollard_buildkit_proto::moby::sshforward::v1::CheckAgentRequest;
use futures::StreamExt as _;
use swarm_base::error::{Error, Result};
use swarm_builder::{Client, Selection};
use swarm_registry::RegistryAuth;
use tokio::net::UnixStream;
use tokio_util::io::ReaderStream;
use tonic::{Code, Status};

use super::{Session, failure, metadata, reader, wrapped};

const GET_SECRET: &str = "/moby.buildkit.secrets.v1.Secrets/GetSecret";
const CHECK_AGENT: &str = "/moby.sshforward.v1.SSH/CheckAgent";
const FORWARD_AGENT: &str = "/moby.sshforward.v1.SSH/ForwardAgent";
const CREDENTIALS: &str = "/moby.filesync.v1.Auth/Credentials";

/// The default registry in references, and the hosts that clients know it by.
const HUB: &str = "docker.io";
const HUB_HOSTS: [&str; 2] = ["registry-1.docker.io", "index.docker.io"];

/// The client of one build.
#[derive(Default)]
pub(crate) struct Caller {
    pub(crate) session: Option<Session>,
    /// The sessions of directories that several builds share, by the directory's name.
    pub(crate) directory_sessions: HashMap<String, Session>,
    /// What tells named contexts apart, by the directory's name.
    pub(crate) directory_keys: HashMap<String, String>,
    /// The credentials of `X-Registry-Config`, by the address of their registry.
    pub(crate) logins: Vec<(String, RegistryAuth)>,
}

impl Caller {
    pub(crate) fn session(&self) -> Result<&Session> {
        self.session.as_ref().ok_or_else(|| Error::invalid("the build has no session"))
    }

    /// Asks a service that the client may lack.
    async fn ask<Q: prost::Message + 'static, A: prost::Message + Default + 'static>(
        &self,
        method: &'static str,
        question: Q,
    ) -> std::result::Result<Option<A>, Status> {
        let Some(session) = &self.session else { return Ok(None) };
        match session.ask(method, question).await {
            Err(status) if matches!(status.code(), Code::NotFound | Code::Unimplemented) => {
                Ok(None)
            }
            answer => answer.map(Some),
        }
    }
}

#[swarm_base::boxed]
impl Client for Caller {
    fn directory_key(&self, name: &str) -> String {
        let session = self.directory_sessions.get(name).or(self.session.as_ref());
        let own = self.directory_keys.get(name).map(String::as_str);
        format!("{name}:{}", own.or(session.map(|it| &*it.shared_key)).unwrap_or_default())
    }

    async fn sync_directory(
        &self,
        selection: &Selection,
        copy: &Path,
        received: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<()> {
        let session =
            self.directory_sessions.get(&selection.name).map_or_else(|| self.session(), Ok)?;
        session.receive_directory(selection, copy, received).await
    }

    async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>> {
        let question = GetSecretRequest { id: id.to_owned(), ..GetSecretRequest::default() };
        let answer = self.ask::<_, GetSecretResponse>(GET_SECRET, question).await;
        Ok(answer.map_err(failure)?.map(|secret| secret.data))
    }

    async fn has_agent(&self, id: &str) -> Result<bool> {
        match self.ask::<_, ()>(CHECK_AGENT, CheckAgentRequest { id: id.to_owned() }).await {
            // Clients report an unknown ID without a code.
            Err(status) if status.code() == Code::Unknown => Ok(false),
            answer => Ok(answer.map_err(failure)?.is_some()),
        }
    }

    async fn forward_agent(&self, id: &str, connection: UnixStream) -> Result<()> {
        let (from_step, mut to_step) = connection.into_split();
        let questions = ReaderStream::new(from_step)
            .scan((), |(), data| std::future::ready(data.ok().map(wrapped)));
        let headers = metadata(&[("buildkit.ssh.id", &[id.to_owned()])]);
        let answers = self.session()?.open(FORWARD_AGENT, headers, questions).await;
        let copied = tokio::io::copy(&mut reader(answers.map_err(failure)?), &mut to_step).await;
        copied.map(drop).map_err(|error| Error::system(error.to_string()))
    }

    async fn credentials(&self, registry: &str) -> Result<RegistryAuth> {
        if let Some((_, auth)) = self.logins.iter().find(|(address, _)| domain(address) == registry)
        {
            return Ok(auth.clone());
        }
        let host = if registry == HUB { HUB_HOSTS[0] } else { registry }.to_owned();
        let answer = self.ask(CREDENTIALS, CredentialsRequest { host }).await.map_err(failure)?;
        let CredentialsResponse { username, secret } = answer.unwrap_or_default();
        Ok(match (username.is_empty(), secret.is_empty()) {
            (true, true) => RegistryAuth::Anonymous,
            (true, false) => RegistryAuth::Identity(secret),
            (false, _) => RegistryAuth::Basic(username, secret),
        })
    }
}

/// The registry of an address in a client's configuration, as a reference names it.
fn domain(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = rest.split('/').next().unwrap_or(rest);
    if HUB_HOSTS.contains(&host) { HUB } else { host }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_login_is_used_only_for_its_registry() {
        let login = |name: &str| RegistryAuth::Basic(name.to_owned(), String::new());
        let logins = ["https://index.docker.io/v1/", "own.test:5000"];
        let caller = Caller {
            logins: logins.map(|at| (at.to_owned(), login(at))).into(),
            ..Caller::default()
        };
        assert_eq!(caller.credentials("docker.io").await.unwrap(), login(logins[0]));
        assert_eq!(caller.credentials("own.test:5000").await.unwrap(), login(logins[1]));
        assert_eq!(caller.credentials("own.test").await.unwrap(), RegistryAuth::Anonymous);
    }
}

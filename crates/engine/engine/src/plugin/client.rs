//! Calls a plugin: a POST of JSON to `/INTERFACE.METHOD`, whose answer reports a failure in its field `Err`.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Client, Response};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use swarm_archive::tarball::inside;
use swarm_base::error::Error;
use swarm_files::root::{Root, through_proc};
use swarm_tls::AnyCertificate;

use super::discovery::{Address, Tls};

/// How long a call may take. Docker gives a volume plugin as long to create or mount a volume.
pub(crate) const CALL_MAX: Duration = Duration::from_secs(120);
/// Enough for a list of 100,000 volumes.
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// How much of an answer that is not JSON an error shows.
const SHOWN_CHARACTERS_MAX: usize = 500;
const MEDIA_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// A plugin that can be called.
#[derive(Debug, Clone)]
pub struct Endpoint {
    pub(super) name: String,
    pub(super) address: Address,
    /// The directory in which a managed plugin creates its socket. No link leads out of it.
    pub(super) socket_root: Option<PathBuf>,
    /// Directories of a managed plugin, each with its place on the host. The first one that contains a path counts.
    pub(crate) directories: Vec<(PathBuf, PathBuf)>,
    pub(super) call_max: Duration,
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The plugin did not get the request.
    #[error("{0}")]
    Unreachable(String),
    /// The plugin may have done what was asked, or may still do it.
    #[error("{0}")]
    Unanswered(String),
    /// The connection broke, or the answer is not the protocol's.
    #[error("{0}")]
    Garbled(String),
    /// The plugin's own error.
    #[error("{0}")]
    Refused(String),
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::system(failure.to_string())
    }
}

impl Endpoint {
    /// The plugin's name; that of a managed plugin has a tag.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The plugin's socket, unless it listens on TCP.
    pub fn socket(&self) -> Option<&Path> {
        match &self.address {
            Address::Unix(path) => Some(path),
            Address::Tcp { .. } => None,
        }
    }

    /// Where the host has what the plugin sees at `path`.
    pub fn host_path(&self, path: &Path) -> PathBuf {
        let path = Path::new("/").join(inside(path));
        let mapped = self.directories.iter().find_map(|(own, host)| {
            Some(host.components().chain(path.strip_prefix(own).ok()?.components()).collect())
        });
        mapped.unwrap_or(path)
    }

    /// The same plugin, with less time for each call.
    pub(crate) fn within(mut self, limit: Duration) -> Self {
        self.call_max = self.call_max.min(limit);
        self
    }

    /// Calls a method, such as `VolumeDriver.Mount`.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        request: &impl Serialize,
    ) -> Result<T, Failure> {
        let exchange = async {
            let response = self.send(method, request).await?;
            let is_success = response.status().is_success();
            let body = read(response).await.map_err(|e| Failure::Garbled(self.word(method, &e)))?;
            decode(method, is_success, &body)
        };
        tokio::time::timeout(self.call_max, exchange).await.unwrap_or_else(|_| {
            let name = &self.name;
            let seconds = self.call_max.as_secs();
            Err(Failure::Unanswered(format!(
                "{method}: plugin {name} did not answer in {seconds} s"
            )))
        })
    }

    /// Sends a request, and returns when the answer begins. This has no time limit.
    async fn send(&self, method: &str, request: &impl Serialize) -> Result<Response, Failure> {
        let unreachable = |error: Cause| Failure::Unreachable(self.word(method, &error));
        let (client, base, _socket) = self.client().map_err(unreachable)?;
        let body = serde_json::to_vec(request).map_err(|error| unreachable(error.into()))?;
        let post = client.post(format!("{base}/{method}")).body(body);
        let sent = post.header(ACCEPT, MEDIA_TYPE).header(CONTENT_TYPE, MEDIA_TYPE).send().await;
        sent.map_err(|error| {
            if error.is_connect() {
                unreachable(error.into())
            } else {
                Failure::Garbled(self.word(method, &error.into()))
            }
        })
    }

    /// A client for one call and its base URL, so that no connection outlives a restart of the plugin.
    fn client(&self) -> Result<(Client, String, Option<OwnedFd>), Cause> {
        let builder = |tls: Option<&Tls>| -> Result<_, Cause> {
            let builder = Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
            Ok(builder.tls_backend_preconfigured(tls_config(tls.unwrap_or(&Tls::default()))?))
        };
        match &self.address {
            Address::Unix(path) => {
                let socket = open_socket(path, self.socket_root.as_deref())?;
                let client = builder(None)?.unix_socket(through_proc(&socket)).build()?;
                Ok((client, "http://plugin.moby.localhost".to_owned(), Some(socket)))
            }
            Address::Tcp { authority, tls } => {
                let scheme = if tls.is_some() { "https" } else { "http" };
                Ok((builder(tls.as_ref())?.build()?, format!("{scheme}://{authority}"), None))
            }
        }
    }

    fn word(&self, method: &str, error: &Cause) -> String {
        let mut cause: &dyn std::error::Error = error.as_ref();
        while let Some(deeper) = cause.source() {
            cause = deeper;
        }
        format!("{method}: calling plugin {} failed: {cause}", self.name)
    }
}

/// Opens a socket's file, following links as if `root` were the root. Its path in `/proc` is short enough to connect to.
pub(crate) fn open_socket(socket: &Path, root: Option<&Path>) -> std::io::Result<OwnedFd> {
    match root {
        Some(root) => Root::open(root)?.open_in(socket.trim_prefix(root), OFlag::O_PATH),
        None => Ok(open(socket, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?),
    }
}

async fn read(mut response: Response) -> Result<Vec<u8>, Cause> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > ANSWER_BYTES_MAX {
            return Err("the answer is too long".into());
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Go's decoder stops after the first JSON value, and some plugins send more.
fn first_value(body: &[u8]) -> &[u8] {
    let mut values =
        serde_json::Deserializer::from_slice(body).into_iter::<serde::de::IgnoredAny>();
    match values.next() {
        Some(Ok(_)) => &body[..values.byte_offset()],
        _ => body,
    }
}

fn decode<T: DeserializeOwned>(method: &str, is_success: bool, body: &[u8]) -> Result<T, Failure> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Outcome {
        #[serde(rename = "Err")]
        error: String,
    }
    let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
    let body = if is_success { first_value(body) } else { body };
    let outcome: Outcome = swarm_http::json::from_bytes(body).unwrap_or_default();
    match (is_success, outcome.error.is_empty()) {
        (true, true) => swarm_http::json::from_bytes(body)
            .map_err(|error| Failure::Garbled(format!("{method}: invalid answer: {error}"))),
        (true, false) => Err(Failure::Refused(outcome.error)),
        (false, false) => Err(Failure::Refused(format!("{method}: {}", outcome.error))),
        (false, true) => {
            let text = String::from_utf8_lossy(body.trim_ascii());
            let shown: String = text.chars().take(SHOWN_CHARACTERS_MAX).collect();
            Err(Failure::Refused(format!("{method}: {shown}")))
        }
    }
}

fn tls_config(tls: &Tls) -> Result<ClientConfig, Cause> {
    let provider = swarm_tls::provider();
    let certificates = |file| CertificateDer::pem_file_iter(file)?.collect::<Result<Vec<_>, _>>();
    let verifier: Arc<dyn ServerCertVerifier> =
        if tls.insecure_skip_verify || tls.ca_file.is_empty() {
            Arc::new(AnyCertificate::new(&provider))
        } else {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(certificates(&tls.ca_file)?);
            WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone()).build()?
        };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    if tls.cert_file.is_empty() {
        return Ok(builder.with_no_client_auth());
    }
    let key = PrivateKeyDer::from_pem_file(&tls.key_file)?;
    Ok(builder.with_client_cert_resolver(swarm_tls::key_pair(certificates(&tls.cert_file)?, key)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_a_managed_plugin_stay_in_its_directories() {
        let directories = [("/data", "/p/propagated"), ("/", "/p/rootfs")];
        let endpoint = Endpoint {
            socket_root: None,
            name: String::new(),
            address: Address::Unix(PathBuf::new()),
            directories: directories.map(|(own, host)| (own.into(), host.into())).to_vec(),
            call_max: CALL_MAX,
        };
        for (path, host) in [
            ("/data/v", "/p/propagated/v"),
            ("/database", "/p/rootfs/database"),
            ("/data/../../../etc", "/p/rootfs/etc"),
        ] {
            assert_eq!(endpoint.host_path(Path::new(path)), Path::new(host));
        }
    }

    #[test]
    fn answers_report_errors() {
        for (is_success, body, error) in [
            (true, "", None),
            (true, r#"{"Err":null}"#, None),
            (true, "{}\n{} and more", None),
            (true, r#"{"err":"full"}"#, Some("full")),
            (false, r#"{"Err":"full"}"#, Some("M: full")),
            (false, "404 page not found\n", Some("M: 404 page not found")),
        ] {
            let found = decode::<serde_json::Value>("M", is_success, body.as_bytes());
            assert_eq!(found.err().map(|e| e.to_string()).as_deref(), error);
        }
    }
}

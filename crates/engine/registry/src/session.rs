//! A session: one endpoint, one repository and one set of credentials.
//!
//! `remote` implements the protocol; this module checks that responses match the requested digests.

use std::path::Path;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use reqwest::header::{ACCEPT, ACCEPT_ENCODING, LINK, RANGE};
use reqwest::{Method, Response};
use swarm_base::error::{Error, Result};
use swarm_blocking::blocking;
use swarm_docker_values::reference::DEFAULT_TAG;
use swarm_image::{CONFIG_BYTES_MAX, Digest, Reference};

use super::auth::RegistryAuth;
use super::endpoint::{Endpoint, RegistryConfig};
use super::failure::Failure;
use super::http::{PATIENCE, Problem, read};
use super::manifest::{self, ACCEPTED, Descriptor, Manifest};
use super::remote::Remote;

/// The size that every registry has to accept, and that most don't exceed. Real manifests have a few kilobytes.
const MANIFEST_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Where Docker users store certificates for their registries.
const CERTIFICATES: &str = "/etc/docker/certs.d";
const ANYTHING: &str = "*/*";
/// dockerd's pauses between the attempts to fetch a config, in milliseconds.
const CONFIG_PAUSES_MS: [u64; 4] = [250, 500, 1000, 2000];

/// A connection to one repository at one endpoint.
#[derive(Clone)]
pub(super) struct Session {
    remote: Remote,
    reference: Reference,
}

/// A manifest with the digest of its content.
pub(super) struct Fetched {
    pub(super) digest: Digest,
    pub(super) bytes: Vec<u8>,
    pub(super) media_type: String,
    pub(super) manifest: Manifest,
}

/// The first request to an endpoint, which determines whether it is used.
pub(super) type FirstRequest<T> =
    for<'a> fn(&'a Session) -> BoxFuture<'a, std::result::Result<T, Failure>>;

/// Tries the endpoints in order; returns the first session that works, with its manifest.
pub(super) async fn open(
    config: &RegistryConfig,
    reference: &Reference,
    auth: &RegistryAuth,
) -> Result<(Session, Fetched)> {
    open_with(config, reference, auth, |session| session.manifest(None).boxed()).await
}

/// Tries the endpoints in order; returns the first session that works, with the response to its first request.
pub(super) async fn open_with<T>(
    config: &RegistryConfig,
    reference: &Reference,
    auth: &RegistryAuth,
    ask: FirstRequest<T>,
) -> Result<(Session, T)> {
    let endpoints = endpoints(config, reference).await?;
    let certificates = Path::new(CERTIFICATES);
    first_working(endpoints, |endpoint| attempt(endpoint, certificates, reference, auth, ask)).await
}

/// Does `work` with the endpoints in order, until it succeeds or the registry itself has answered. So whatever a mirror
/// lacks comes from the next one, or from the registry.
pub(super) async fn with_session<T, F: Future<Output = std::result::Result<T, Failure>>>(
    config: &RegistryConfig,
    reference: &Reference,
    auth: &RegistryAuth,
    work: impl Fn(Session) -> F,
) -> Result<T> {
    let endpoints = endpoints(config, reference).await?;
    let work = &work;
    first_working(endpoints, |endpoint| async move {
        work(log_in(endpoint, Path::new(CERTIFICATES), reference, auth).await?).await
    })
    .await
}

/// A client for an endpoint, with the node's certificates for it.
pub(super) fn connect(
    endpoint: &Endpoint,
    repository: &str,
    auth: &RegistryAuth,
) -> std::result::Result<Remote, Failure> {
    Remote::new(endpoint, Path::new(CERTIFICATES), repository, auth).map_err(Failure::answer)
}

/// Tries the endpoints in order, until one succeeds or the registry itself has answered.
pub(super) async fn first_working<T, F: Future<Output = std::result::Result<T, Failure>>>(
    endpoints: Vec<Endpoint>,
    attempt: impl Fn(Endpoint) -> F,
) -> Result<T> {
    let mut failed: Option<Failure> = None;
    let mut given_up: Option<String> = None;
    for endpoint in endpoints {
        let host = endpoint.location();
        if given_up.as_ref() == Some(&host) {
            continue;
        }

        let mirror = endpoint.mirror;
        match attempt(endpoint).await {
            Ok(opened) => return Ok(opened),
            Err(failure) => {
                if mirror {
                    tracing::info!(host, error = %failure.error, "registry mirror failed");
                } else {
                    tracing::debug!(host, error = %failure.error, "registry endpoint failed");
                }

                // Another protocol on the same host can only help if this one failed quickly and without an HTTP
                // response.
                if failure.timed_out || !failure.unreachable {
                    given_up = Some(host);
                }
                // The registry's own answer is final, but a mirror's is not.
                let last = !mirror && !failure.unreachable;
                failed = Some(failure);
                if last {
                    break;
                }
            }
        }
    }
    Err(failed.map_or_else(|| Error::system("no registry to ask"), |failure| failure.error))
}

/// Tries one endpoint; `certificates` has a directory for each registry that needs one.
pub(super) async fn attempt<T>(
    endpoint: Endpoint,
    certificates: &Path,
    reference: &Reference,
    auth: &RegistryAuth,
    ask: FirstRequest<T>,
) -> std::result::Result<(Session, T), Failure> {
    let session = log_in(endpoint, certificates, reference, auth).await?;
    let answer = ask(&session).await?;
    Ok((session, answer))
}

async fn endpoints(config: &RegistryConfig, reference: &Reference) -> Result<Vec<Endpoint>> {
    let config = config.clone();
    let reference = reference.clone();
    blocking(move || Ok(config.endpoints(&reference))).await
}

async fn log_in(
    endpoint: Endpoint,
    certificates: &Path,
    reference: &Reference,
    auth: &RegistryAuth,
) -> std::result::Result<Session, Failure> {
    // The credentials are for the original registry; a mirror may belong to someone else.
    let auth = if endpoint.mirror { &RegistryAuth::Anonymous } else { auth };
    let remote =
        Remote::new(&endpoint, certificates, reference.path(), auth).map_err(Failure::answer)?;
    let session = Session { remote, reference: reference.clone() };
    session.remote.log_in().await.map_err(|problem| session.failure(problem))?;
    Ok(session)
}

impl Session {
    /// What the session was opened for.
    pub(super) fn reference(&self) -> &Reference {
        &self.reference
    }

    /// Asks for the digest of the reference's manifest with HEAD, which Docker Hub does not count against its limit.
    /// Returns none if the registry does not tell. That includes refusals, whose reason only a GET can deliver.
    pub(super) async fn digest(&self) -> std::result::Result<Option<Digest>, Failure> {
        let request = self.remote.request(Method::HEAD, &self.manifest_path(None));
        let request = request.header(ACCEPT, ACCEPTED.join(", "));
        let response = match self.remote.send(request, PATIENCE).await {
            Ok(response) => response,
            Err(
                problem @ (Problem::Transport(..)
                | Problem::Stalled(_)
                | Problem::Token(_)
                | Problem::TokenRefused(..)),
            ) => {
                return Err(self.failure(problem));
            }
            Err(_) => return Ok(None),
        };
        let told = response.headers().get("docker-content-digest");
        let told = told.and_then(|value| Digest::parse(value.to_str().ok()?).ok());
        Ok(told.filter(|told| self.reference.digest().is_none_or(|wanted| wanted == told)))
    }

    /// Fetches the reference's manifest, or the one with the given digest.
    pub(super) async fn manifest(
        &self,
        digest: Option<&Digest>,
    ) -> std::result::Result<Fetched, Failure> {
        let response = self.remote.get(&self.manifest_path(digest), &ACCEPTED.join(", ")).await;
        let response = response.map_err(|problem| self.failure(problem))?;
        let bytes = read(response, MANIFEST_BYTES_MAX).await.map_err(|p| self.failure(p))?;
        let got = Digest::of(&bytes);
        if let Some(wanted) = digest.or(self.reference.digest()).filter(|wanted| **wanted != got) {
            let message = format!("manifest verification failed for digest {wanted}");
            return Err(Failure::answer(Error::system(message)));
        }
        let (media_type, manifest) = manifest::parse(&bytes).map_err(Failure::answer)?;
        Ok(Fetched { digest: got, bytes, media_type, manifest })
    }

    /// Fetches a page of a list; returns it with the link to the next one.
    pub(super) async fn page(
        &self,
        what: &str,
    ) -> std::result::Result<(Vec<u8>, Option<String>), Failure> {
        let response = self.remote.get(what, ANYTHING).await.map_err(|p| self.failure(p))?;
        let link = response.headers().get(LINK).and_then(|link| link.to_str().ok());
        let link = link.map(str::to_owned);
        let body = read(response, MANIFEST_BYTES_MAX).await.map_err(|p| self.failure(p))?;
        Ok((body, link))
    }

    /// Opens a blob. The caller must check its digest.
    pub(super) async fn blob(&self, digest: &Digest) -> std::result::Result<Response, Failure> {
        self.blob_from(digest, 0).await
    }

    /// Like [`blob`](Self::blob), and asks for the part from `offset` on. The response may have all of it anyway.
    pub(super) async fn blob_from(
        &self,
        digest: &Digest,
        offset: u64,
    ) -> std::result::Result<Response, Failure> {
        let request = self.remote.request(Method::GET, &format!("blobs/{digest}"));
        let mut request = request.header(ACCEPT, ANYTHING).header(ACCEPT_ENCODING, "identity");
        if offset > 0 {
            request = request.header(RANGE, format!("bytes={offset}-"));
        }
        self.remote.send(request, PATIENCE).await.map_err(|problem| self.failure(problem))
    }

    /// Fetches an image's config.
    pub(super) async fn config(&self, descriptor: &Descriptor) -> Result<Vec<u8>> {
        let mut pauses = CONFIG_PAUSES_MS.into_iter();
        let bytes = loop {
            let failure = match self.config_once(&descriptor.digest).await {
                Ok(bytes) => break bytes,
                Err(failure) => failure,
            };
            match pauses.next().filter(|_| failure.temporary && !failure.timed_out) {
                Some(pause) => tokio::time::sleep(Duration::from_millis(pause)).await,
                None => return Err(failure.error),
            }
        };
        if Digest::of(&bytes) == descriptor.digest {
            Ok(bytes)
        } else {
            Err(Error::system(
                "image config verification failed for digest ".to_owned()
                    + descriptor.digest.as_str(),
            ))
        }
    }

    async fn config_once(&self, digest: &Digest) -> std::result::Result<Vec<u8>, Failure> {
        read(self.blob(digest).await?, CONFIG_BYTES_MAX).await.map_err(|problem| {
            let temporary = matches!(problem, Problem::Transport(..));
            let error = Error::system(format!("read image config {digest}: {problem}"));
            Failure { temporary, ..Failure::answer(error.with_source(problem)) }
        })
    }

    fn manifest_path(&self, digest: Option<&Digest>) -> String {
        let version = match digest.or(self.reference.digest()) {
            Some(digest) => digest.as_str(),
            None => self.reference.tag().unwrap_or(DEFAULT_TAG),
        };
        format!("manifests/{version}")
    }

    fn failure(&self, problem: Problem) -> Failure {
        Failure::new(problem, &self.reference, &self.remote.endpoint, self.remote.login())
    }
}

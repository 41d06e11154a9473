//! HTTP for registries: the client, redirects, and responses in bounded time and memory.
//!
//! Redirects are followed here and not by the library, so that one rule holds for any chain of them: a header with
//! credentials goes only to the origins (scheme, host and port) that it is meant for.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use reqwest::header::{AUTHORIZATION, LOCATION, WWW_AUTHENTICATE};
use reqwest::{Client, Method, Request, Response, StatusCode, Url};
use serde::Deserialize;
use swarm_base::error::Error;
pub(super) use swarm_web_client::SENDING_PATIENCE;
use tokio::time::timeout;

use super::authorizations::Authorizations;
use super::connection_error::Destination;
use super::endpoint::Endpoint;
use super::trust;

/// A registry that sends nothing for this long counts as dead.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// The time for a whole manifest, config or token, so that a trickle of bytes does not hold a pull for ever.
const READING_TIME_MAX: Duration = Duration::from_secs(120);
/// Tokens and error messages have a few kilobytes.
pub(super) const NOTE_BYTES_MAX: usize = 256 * 1024;
/// The limit of Go's client.
const REDIRECTS_MAX: usize = 10;

/// The result of a request.
pub(super) type Answer<T> = Result<T, Problem>;

/// Why a request got no usable response.
#[derive(Debug, thiserror::Error)]
pub(super) enum Problem {
    /// No response arrived, or it broke off. The route is known if a request was being sent.
    #[error("the request failed")]
    Transport(#[source] reqwest::Error, Option<Destination>),
    /// The response did not arrive or end in this time.
    #[error("the registry did not respond in {} seconds", .0.as_secs())]
    Stalled(Duration),
    /// The registry requires credentials, or rejects those that were sent.
    #[error("unauthorized: {url}")]
    Unauthorized {
        /// The requested URL, without its query.
        url: String,
        /// The registry's reason, unless it gives none or only says that the token lacks the scope.
        reason: Option<String>,
    },
    /// The token service issued no token.
    #[error("no token: {0}")]
    Token(String),
    /// The token service refused for another reason than the credentials, with this status and body.
    #[error("no token: {0}: {1}")]
    TokenRefused(StatusCode, String),
    /// The registry refused, with one of the specification's error codes (`MANIFEST_UNKNOWN`).
    #[error("{code}: {message}")]
    Refused {
        /// The code.
        code: String,
        /// The text.
        message: String,
    },
    /// The response has nothing but a status.
    #[error("received unexpected HTTP status: {0}")]
    Status(StatusCode),
    /// The response exceeds the size limit for its kind.
    #[error("the answer is longer than {0} bytes")]
    TooLong(usize),
    /// The response breaks the protocol.
    #[error("{0}")]
    Invalid(String),
}

impl Problem {
    /// Whether the registry or its token service has answered that the same request may succeed later.
    pub(super) fn is_busy(&self) -> bool {
        match self {
            Self::Status(status) | Self::TokenRefused(status, _) => {
                status.is_server_error()
                    || matches!(
                        *status,
                        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS
                    )
            }
            Self::Refused { code, .. } => code == "TOOMANYREQUESTS",
            _ => false,
        }
    }
}

/// URLs of uploads and of storage services carry signatures, which must not reach the log.
impl From<reqwest::Error> for Problem {
    fn from(error: reqwest::Error) -> Self {
        Self::Transport(error.without_url(), None)
    }
}

#[derive(Deserialize)]
struct Refusals {
    errors: Vec<Refusal>,
}

#[derive(Deserialize)]
struct Refusal {
    code: String,
    #[serde(default)]
    message: String,
}

/// A client for `endpoint`, with the certificates in the directory `certificates`.
pub(super) fn client(
    endpoint: &Endpoint,
    certificates: &Path,
) -> swarm_base::error::Result<Client> {
    let failed = |error: reqwest::Error| {
        Error::system(format!("prepare for registry {}: {error}", endpoint.host)).with_source(error)
    };
    let mut builder = swarm_web_client::builder(trust::config(endpoint, certificates)?)?;
    if !endpoint.pinned.is_empty() {
        let addresses: Vec<_> = endpoint.pinned.iter().map(|ip| (*ip, 0).into()).collect();
        builder = builder.resolve_to_addrs(endpoint.name(), &addresses);
    }
    builder.build().map_err(failed)
}

/// Sends a request and follows redirects. Waits at most `patience` for each response.
pub(super) async fn send(
    client: &Client,
    request: Request,
    patience: Duration,
) -> Answer<Response> {
    send_with(client, request, &Authorizations::default(), patience).await
}

/// Like [`send`], and gives each server its header.
pub(super) async fn send_with(
    client: &Client,
    mut request: Request,
    authorizations: &Authorizations,
    patience: Duration,
) -> Answer<Response> {
    for _ in 0..=REDIRECTS_MAX {
        let copy = request.try_clone();
        if let Some(header) = authorizations.header_for(request.url()) {
            request.headers_mut().insert(AUTHORIZATION, header);
        }
        let route = Destination::of(request.url());
        let response = match timeout(patience, client.execute(request)).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return Err(Problem::Transport(error.without_url(), Some(route))),
            Err(_) => return Err(Problem::Stalled(patience)),
        };
        let (Some(copy), Some(target)) = (copy, location(&response)) else { return Ok(response) };
        match redirected(copy, response.status(), target, authorizations) {
            Some(next) => request = next,
            None => return Ok(response),
        }
    }
    Err(Problem::Invalid(format!("stopped after {REDIRECTS_MAX} redirects")))
}

/// The request that follows a response, if that is a redirect to follow.
fn redirected(
    mut request: Request,
    status: StatusCode,
    target: Url,
    authorizations: &Authorizations,
) -> Option<Request> {
    let is_same_origin = target.origin() == request.url().origin();
    let is_trusted = is_same_origin || authorizations.is_own(&target);
    let is_followed = match *request.method() {
        Method::GET | Method::HEAD => matches!(status.as_u16(), 301..=303 | 307 | 308),
        // The body may hold a token.
        _ => is_trusted && matches!(status.as_u16(), 307 | 308),
    };
    if !is_same_origin {
        request.headers_mut().remove(AUTHORIZATION);
    }
    *request.url_mut() = target;
    is_followed.then_some(request)
}

/// The URL in a response's `Location` header, which may be relative.
pub(super) fn location(response: &Response) -> Option<Url> {
    response.url().join(response.headers().get(LOCATION)?.to_str().ok()?).ok()
}

/// Turns a response with an error status into its problem.
pub(super) async fn successful(response: Response) -> Answer<Response> {
    match response.status() {
        status if status.is_success() => Ok(response),
        StatusCode::UNAUTHORIZED => {
            let url = response.url();
            let url = format!("{}{}", url.origin().ascii_serialization(), url.path());
            let challenge =
                response.headers().get(WWW_AUTHENTICATE).and_then(|it| it.to_str().ok());
            let lacks_scope = challenge.is_some_and(|text| text.contains("insufficient_scope"));
            let refusal = first_refusal(response).await.ok().flatten().filter(|_| !lacks_scope);
            let reason = refusal.map(|refusal| refusal.message).filter(|text| !text.is_empty());
            Err(Problem::Unauthorized { url, reason })
        }
        status if status.is_client_error() && status != StatusCode::PAYLOAD_TOO_LARGE => {
            Err(match first_refusal(response).await? {
                Some(first) => Problem::Refused { code: first.code, message: first.message },
                None => Problem::Status(status),
            })
        }
        status => Err(Problem::Status(status)),
    }
}

async fn first_refusal(response: Response) -> Answer<Option<Refusal>> {
    let body = read(response, NOTE_BYTES_MAX).await?;
    let refusals = serde_json::from_slice::<Refusals>(&body).ok();
    Ok(refusals.and_then(|refusals| refusals.errors.into_iter().next()))
}

/// Reads a response's whole body, unless it exceeds `bytes_max`.
pub(super) async fn read(mut response: Response, bytes_max: usize) -> Answer<Vec<u8>> {
    let whole = async {
        let mut body = Vec::new();
        while let Some(piece) = piece(&mut response).await? {
            if body.len() + piece.len() > bytes_max {
                return Err(Problem::TooLong(bytes_max));
            }
            body.extend_from_slice(&piece);
        }
        Ok(body)
    };
    timeout(READING_TIME_MAX, whole).await.map_err(|_| Problem::Stalled(READING_TIME_MAX))?
}

/// Reads the next piece of a response's body.
pub(super) async fn piece(response: &mut Response) -> Answer<Option<Bytes>> {
    Ok(timeout(PATIENCE, response.chunk()).await.map_err(|_| Problem::Stalled(PATIENCE))??)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_registry_that_never_answers_is_given_up() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a listener");
        let host = silent.local_addr().expect("its address").to_string();
        let url = Url::parse(&format!("http://{host}/v2/")).expect("a URL");
        let endpoint = Endpoint { tls: false, verify: false, ..Endpoint::secure(host) };
        let tls = trust::config(&endpoint, Path::new("")).expect("settings");
        let client = Client::builder().no_proxy().tls_backend_preconfigured(tls).build();
        let request = Request::new(Method::GET, url);
        let answer = send(&client.expect("a client"), request, Duration::from_millis(20)).await;
        std::assert_matches!(answer, Err(Problem::Stalled(_)));
    }

    #[test]
    fn credentials_stay_with_their_origin() {
        // Whether the redirect is followed, and if so, whether with the credentials.
        for (method, status, target, expect) in [
            (Method::GET, 302, "https://r.example:443/b", Some(true)),
            (Method::GET, 307, "https://storage.example/b", Some(false)),
            (Method::HEAD, 307, "https://r.example:8443/b", Some(false)),
            (Method::GET, 301, "http://r.example/b", Some(false)),
            (Method::POST, 307, "https://r.example/b", Some(true)),
            (Method::POST, 307, "https://other.example/b", None),
            (Method::PUT, 302, "https://r.example/b", None),
            (Method::GET, 201, "https://r.example/b", None),
        ] {
            let mut request = Request::new(method, "https://r.example/a".parse().expect("a URL"));
            request.headers_mut().insert(AUTHORIZATION, "Basic x".parse().expect("a value"));
            let status = StatusCode::from_u16(status).expect("a status");
            let next = redirected(
                request,
                status,
                target.parse().expect("a URL"),
                &Authorizations::default(),
            );
            let has_credentials = next.map(|next| next.headers().contains_key(AUTHORIZATION));
            assert_eq!(has_credentials, expect, "{status} {target}");
        }
    }
}

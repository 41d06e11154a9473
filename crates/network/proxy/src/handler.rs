//! Decides what happens to a request, and records the outcome.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use http::header::{CONNECTION, CONTENT_TYPE, LOCATION, TRANSFER_ENCODING};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, Version};
use hyper::body::{Body as _, Incoming};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use crate::body::Body;
use crate::headers::{self, Origin};
use crate::refusal::Refusal;
use crate::server::Client;
use crate::table::{Route, Table};

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// The status that logs customarily show if the client has left before the answer.
const ABANDONED: u16 = 499;
const LOGGED_BYTES_MAX: usize = 512;

/// A request, which is logged and counted when this is dropped.
struct Visit<'a> {
    client: &'a Client,
    began: Instant,
    origin: Origin,
    method: Method,
    target: Uri,
    host: String,
    route: Option<Arc<Route>>,
    status: u16,
    refusal: Option<Refusal>,
}

enum Decision {
    Answer(Response<Body>),
    Forward(Arc<Route>),
}

pub(crate) async fn answer(client: &Client, mut request: Request<Incoming>) -> Response<Body> {
    client.has_asked.store(true, Relaxed);
    let mut visit = Visit {
        client,
        began: Instant::now(),
        origin: Origin::of(client, &client.proxy.table.load(), request.headers()),
        method: request.method().clone(),
        target: request.uri().clone(),
        host: String::new(),
        route: None,
        status: ABANDONED,
        refusal: None,
    };
    let has_body = !request.body().is_end_stream();
    let outcome = match visit.decide(&mut request) {
        Ok(Decision::Forward(route)) => forward(&route, request).await,
        Ok(Decision::Answer(response)) => Ok(response),
        Err(refusal) => Err(refusal),
    };
    visit.refusal = outcome.as_ref().err().copied();
    let mut response =
        outcome.unwrap_or_else(|refusal| text(refusal.status(), format!("{refusal}\n")));
    // The proxy's own answers leave the request's body unread, so the connection can't carry another request.
    if (has_body && matches!(response.body(), Body::Own(_)))
        || client.proxy.is_leaving.load(Relaxed)
    {
        response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
    }
    visit.status = response.status().as_u16();
    response
}

impl Visit<'_> {
    fn decide(&mut self, request: &mut Request<Incoming>) -> Result<Decision, Refusal> {
        let authority = headers::authority(request)?;
        self.host = authority.host().trim_end_matches('.').to_ascii_lowercase();
        let mut codings = request.headers().get_all(TRANSFER_ENCODING).iter();
        if let Some(first) = codings.next()
            && (!first.as_bytes().eq_ignore_ascii_case(b"chunked")
                || codings.next().is_some()
                || self.client.is_ambiguous.load(Relaxed))
        {
            return Err(Refusal::Framing);
        }
        if self.method == Method::CONNECT {
            return Err(Refusal::Connect);
        }
        let table = self.client.proxy.table.load();
        let path = self.target.path();
        if let Some(proof) = key_authorization(&table, &self.host, path) {
            return Ok(Decision::Answer(text(StatusCode::OK, proof)));
        }
        let route = table.route(&self.host, path).ok_or(Refusal::NoRoute)?;
        if !route.spec.prefix.is_empty() && climbs(path) {
            return Err(Refusal::Path);
        }
        if route.spec.has_tls && !self.origin.is_secure {
            return self.redirect().map(Decision::Answer);
        }
        let host = authority.as_str().try_into().map_err(|_| Refusal::Host)?;
        headers::forward(request.headers_mut(), self.client, &self.origin, host);
        self.route = Some(route.clone());
        Ok(Decision::Forward(route))
    }

    fn redirect(&self) -> Result<Response<Body>, Refusal> {
        self.client.proxy.certificates.of(&self.host).ok_or(Refusal::NoCertificate)?;
        let rest = self.target.path_and_query().map_or("/", |it| it.as_str());
        let location =
            format!("https://{}{rest}", self.host).try_into().map_err(|_| Refusal::Host)?;
        let mut response = text(StatusCode::PERMANENT_REDIRECT, String::new());
        response.headers_mut().insert(LOCATION, location);
        Ok(response)
    }
}

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        fn escaped(text: &str) -> impl std::fmt::Display {
            text.as_bytes()[..text.len().min(LOGGED_BYTES_MAX)].escape_ascii()
        }
        let latency = self.began.elapsed();
        if let Some(route) = &self.route {
            route.traffic.lock().count(latency, self.status >= 500);
        }
        // The query is left out, since it often has tokens.
        self.client.proxy.log.add(format_args!(
            "{} {} {}://{}{} {} {}ms{}",
            self.origin.address,
            escaped(self.method.as_str()),
            if self.origin.is_secure { "https" } else { "http" },
            escaped(&self.host),
            escaped(self.target.path()),
            self.status,
            latency.as_millis(),
            self.refusal.map(|it| format!(" {it}")).unwrap_or_default(),
        ));
    }
}

async fn forward(route: &Route, mut request: Request<Incoming>) -> Result<Response<Body>, Refusal> {
    let upgrade = request
        .extensions_mut()
        .remove::<OnUpgrade>()
        .filter(|_| headers::asks_for_websocket(request.headers()));
    let mut response = route.upstream.send(request, route.spec.prefers_near).await?;
    let is_upgraded = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if is_upgraded {
        let client = upgrade.ok_or(Refusal::BrokenAnswer)?;
        let answer = std::mem::replace(response.body_mut(), Body::Own(bytes::Bytes::new()));
        tokio::spawn(tunnel(client, hyper::upgrade::on(&mut response), answer));
    }
    headers::strip(response.headers_mut(), is_upgraded);
    *response.version_mut() = Version::HTTP_11;
    Ok(response)
}

/// The answer holds the backend's lease, so the tunnel counts as its load and delays its stop like any request.
async fn tunnel(client: OnUpgrade, backend: OnUpgrade, _answer: Body) {
    if let Ok((client, backend)) = tokio::try_join!(client, backend) {
        let _ =
            tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(backend))
                .await;
    }
}

/// The answer to an HTTP-01 challenge (RFC 8555, section 8.3). It proves nothing for any account but the swarm's, so
/// every token gets one, and no proxy has to hear of an order.
fn key_authorization(table: &Table, host: &str, path: &str) -> Option<String> {
    let token = path.strip_prefix(CHALLENGE_PATH)?;
    let routes = table.routes_of(host);
    // A host without routes may have just got its first. Other hosts may run an ACME client of their own.
    let is_ours = routes.is_empty() || routes.iter().any(|route| route.spec.uses_acme);
    let is_token = token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    (is_ours && is_token).then(|| format!("{token}.{}", table.account_thumbprint))
}

/// Whether a backend might resolve the path to one outside its prefix.
fn climbs(path: &str) -> bool {
    let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    decoded.split(['/', '\\', ';']).any(|segment| segment == "..")
}

fn text(status: StatusCode, text: String) -> Response<Body> {
    let mut response = Response::new(Body::Own(text.into()));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

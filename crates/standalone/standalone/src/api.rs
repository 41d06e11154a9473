//! The Docker Engine API for a whole pool of engines.
//!
//! Mirrors docker/swarm's `api`: errors are plain text, and every version of the API is served.

mod accepted;
mod build;
mod build_nodes;
mod changes;
mod containers;
mod distribute;
mod event_filter;
mod events;
mod followed;
mod forward;
mod images;
mod info;
mod lacking;
mod listed_names;
mod networks;
mod progress;
mod query;
mod replica;
mod reply;
mod report;
#[cfg(test)]
mod requests;
mod route;
mod volumes;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, Request, StatusCode};
use parking_lot::Mutex;
use swarm_http::json::Object;
use swarm_http::{BodyDrain, body, origin, percent, request_line};

use crate::cluster::Cluster;
use crate::engine::Engine;
use crate::leadership::Leadership;
use query::Query;
use reply::{Failure, Reply};
pub(crate) use report::listen;
use route::{ApiRoute, route};

/// The largest request body that is read as a whole.
const BODY_BYTES_MAX: usize = 8 << 20;
/// How many commands' engines are remembered.
const EXECS_MAX: usize = 10_000;

/// Whether the response to a request may be an endless stream, such as that of `docker events`.
pub(crate) fn may_last<B>(request: &Request<B>) -> bool {
    route(request.method(), request.uri().path()).is_some_and(|route| route.may_last())
}

/// Only the short parameters of a long query can be passed on to an engine or to the primary. Those suffice for a request
/// with a JSON body, whose long parameters just repeat that body.
fn check_length<B>(request: &Request<B>) -> Result<(), Failure> {
    let kind = request.headers().get(http::header::CONTENT_TYPE);
    let has_json = request.method() == http::Method::POST
        && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"))
        && !matches!(
            route(request.method(), request.uri().path()),
            Some(ApiRoute::Build | ApiRoute::Commit)
        );
    let message = match request_line::long_query(request.extensions()) {
        Err(error) => error.to_string(),
        Ok(Some(_)) if !has_json => {
            "the request's URL is too long: standalone Swarm passes on 64 KiB".to_owned()
        }
        Ok(_) => return Ok(()),
    };
    Err(Failure::new(StatusCode::URI_TOO_LONG, message))
}

/// Which filters of a container list make the manager refresh engines first.
#[derive(Debug, Clone, Default)]
pub(crate) struct RefreshOn {
    /// A filter by node refreshes that node.
    pub(crate) node: bool,
    /// A filter by this name refreshes all engines; empty for none.
    pub(crate) name: String,
}

/// A manager: its cluster, its settings and the state of its API.
#[derive(Debug)]
pub(crate) struct Manager {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) is_debug: bool,
    pub(crate) is_experimental: bool,
    pub(crate) has_cors: bool,
    /// The address at which other managers reach this one, if there are others.
    pub(crate) advertised: Option<String>,
    /// Whether this manager is the primary.
    pub(crate) leadership: Leadership,
    /// When to refresh engines before listing containers.
    pub(crate) refresh: RefreshOn,
    /// The TLS settings for clients; none for plain TCP.
    pub(crate) tls: Option<Arc<rustls::ServerConfig>>,
    /// The TLS settings for connections to other managers; none for plain TCP.
    pub(crate) dial: Option<Arc<rustls::ClientConfig>>,
    /// The engines on which builds run.
    builds: build_nodes::BuildNodes,
    /// The engines on which commands run, by the commands' identifiers.
    execs: Mutex<BTreeMap<String, String>>,
    /// Connections to commands that clients follow through another manager.
    followed: followed::Followed,
}

impl Manager {
    pub(crate) fn new(cluster: Cluster) -> Self {
        Self {
            cluster: Arc::new(cluster),
            is_debug: false,
            is_experimental: false,
            has_cors: false,
            advertised: None,
            leadership: Leadership::default(),
            refresh: RefreshOn::default(),
            tls: None,
            dial: None,
            builds: build_nodes::BuildNodes::default(),
            execs: Mutex::default(),
            followed: followed::Followed::default(),
        }
    }

    fn note_exec(&self, id: &str, addr: &str) {
        let mut execs = self.execs.lock();
        if execs.len() >= EXECS_MAX {
            // Forgotten commands can still be found by asking all engines.
            execs.clear();
        }
        execs.insert(id.to_owned(), addr.to_owned());
    }

    fn exec_engine(&self, id: &str) -> Option<Arc<Engine>> {
        let addr = {
            let execs = self.execs.lock();
            execs.get(id).cloned()?
        };
        self.cluster.engines().into_iter().find(|engine| engine.addr() == addr)
    }

    /// Handles a request.
    pub(crate) async fn serve(&self, request: Request<Body>) -> Response<Body> {
        // Log no query: it may hold passwords, in a build's arguments or the URL of its context.
        tracing::debug!(method = %request.method(), path = request.uri().path(), "HTTP request received");
        let (mut request, leftover) = BodyDrain::of(request);
        // With CORS enabled, the operator has allowed pages of other sites.
        let allowed = if self.has_cors { Ok(()) } else { origin::check(&request) };
        let allowed =
            allowed.map_err(|foreign| Failure::new(StatusCode::FORBIDDEN, foreign.to_string()));
        let answered = match allowed.and_then(|()| check_length(&request)) {
            Err(failure) => Err(failure),
            Ok(()) => {
                origin::forget(request.headers_mut());
                match replica::pass_on(self, request).await {
                    replica::Outcome::Ours(request) => self.dispatch(request).await,
                    replica::Outcome::Answered(answered) => answered,
                }
            }
        };
        let mut response = match answered {
            Ok(response) => response,
            Err(failure) => failure.answer(),
        };
        leftover.read_if_refused(response.status()).await;
        let headers = response.headers_mut();
        info::add_headers(self, headers);
        if self.has_cors {
            for (name, value) in CORS {
                headers.insert(name, HeaderValue::from_static(value));
            }
        }
        response
    }

    async fn dispatch(&self, request: Request<Body>) -> Reply {
        let method = request.method().clone();
        if self.has_cors && method == http::Method::OPTIONS {
            return reply::empty(StatusCode::OK);
        }
        let path = percent::decoded(request.uri().path()).into_owned();
        let raw_query = request.uri().query().map_or_default(|query| format!("?{query}"));
        if let Some(clean) = cleaned(&path) {
            let location = format!("{}{raw_query}", percent::encoded_name(&clean));
            let location = [(http::header::LOCATION, location.into_bytes())];
            return Ok((StatusCode::MOVED_PERMANENTLY, location).into_response());
        }
        let query = Query::read(request.uri().query().unwrap_or_default());
        let Some(route) = route(&method, &path) else {
            return match lacking::lacking(route::without_version(&path)) {
                Some(message) => Err(Failure::not_found(message)),
                None => Ok((StatusCode::NOT_FOUND, "404 page not found\n").into_response()),
            };
        };
        // The manager can answer these before it has read its engines.
        if !matches!(
            route,
            ApiRoute::Ping
                | ApiRoute::Version
                | ApiRoute::Info
                | ApiRoute::Engine(_)
                | ApiRoute::Events
        ) {
            self.cluster.first_look().await?;
        }
        match route {
            ApiRoute::Ping => Ok(info::ping(&method)),
            ApiRoute::Version => reply::json(&info::version(self)),
            ApiRoute::Info => reply::json(&info::info(self)),
            ApiRoute::Engine(addr) => report::tell(self, addr, &query),
            ApiRoute::EngineTold(addr) => report::take(self, addr, request).await,
            ApiRoute::Events => events::follow(self, &query).await,
            ApiRoute::ContainerList => containers::list(self, &query, request.headers()).await,
            ApiRoute::ContainerCreate => containers::create(self, &query, request).await,
            ApiRoute::ContainerInspect(name) => containers::inspect(self, name, &raw_query).await,
            ApiRoute::ContainerRemove(name) => {
                changes::remove(self, name, &query, &raw_query).await
            }
            ApiRoute::Commit => containers::commit(self, &query, request).await,
            ApiRoute::Build => build::build(self, &query, request).await,
            ApiRoute::BuildCancel => build::cancel(self, &query, request).await,
            ApiRoute::Grpc => build::grpc(self, request).await,
            ApiRoute::Session => build::session(self, request).await,
            ApiRoute::ContainerRename(name) => changes::rename(self, name, &query).await,
            ApiRoute::ExecCreate(name) => containers::exec_create(self, name, request).await,
            // `wait` returns when the container has ended, and the container's events report its new state.
            ApiRoute::ContainerPass { name, verb, is_change: true } if verb != "wait" => {
                changes::pass(self, name, verb, request).await
            }
            ApiRoute::ContainerPass { name, verb, .. } => {
                containers::pass(self, name, verb, request).await
            }
            ApiRoute::ExecPass { id, verb } => containers::exec_pass(self, id, verb, request).await,
            ApiRoute::ImageList => images::list(self, &query),
            ApiRoute::ImageCreate => distribute::create(self, &query, request),
            ApiRoute::ImageLoad => distribute::load(self, request),
            ApiRoute::ImageSave => images::save(self, &query, request).await,
            ApiRoute::ImageRemove(name) => images::remove(self, name, &query).await,
            ApiRoute::ImageTag(name) => images::tag(self, name, &raw_query).await,
            ApiRoute::ImagePass { name, verb } => {
                images::pass(self, name, verb, &query, request).await
            }
            ApiRoute::NetworkList => networks::list(self, &query).await,
            ApiRoute::NetworkCreate => networks::create(self, request).await,
            ApiRoute::NetworkInspect(name) => networks::inspect(self, name, request).await,
            ApiRoute::NetworkRemove(name) => networks::remove(self, name).await,
            ApiRoute::NetworkPass { name, verb } => networks::pass(self, name, verb, request).await,
            ApiRoute::VolumeList => volumes::list(self, &query),
            ApiRoute::VolumeCreate => volumes::create(self, request).await,
            ApiRoute::VolumeInspect(name) => volumes::inspect(self, name, request).await,
            ApiRoute::VolumeRemove(name) => volumes::remove(self, name, &raw_query).await,
            ApiRoute::NotHere => {
                Err(Failure::new(StatusCode::NOT_IMPLEMENTED, "Not supported in clustering mode."))
            }
            ApiRoute::Any => {
                let engine = self.cluster.any_engine()?;
                let path = route::without_version(&path).to_owned();
                forward::forward(&engine, request, &path).await
            }
        }
    }
}

const CORS: [(&str, &str); 3] = [
    ("Access-Control-Allow-Origin", "*"),
    ("Access-Control-Allow-Headers", "Origin, X-Requested-With, Content-Type, Accept"),
    ("Access-Control-Allow-Methods", "GET, POST, DELETE, PUT, OPTIONS, HEAD"),
];

/// The path without `//`, `/./` and `/../`, to which Go's router redirects; none if the path is clean already.
fn cleaned(path: &str) -> Option<String> {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/').skip(1) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    let end = if path.ends_with('/') && !parts.is_empty() { "/" } else { "" };
    let clean = format!("/{}{end}", parts.join("/"));
    (clean != path).then_some(clean)
}

/// Whether a query's filters are valid for the list of containers.
#[cfg(any(test, fuzzing))]
pub(crate) fn read_filters(query: &str) -> bool {
    let filters = Query::read(query).filters(accepted::CONTAINERS);
    filters.inspect(|filters| drop(query::expressions(filters, "name"))).is_ok()
}

/// The JSON object in a request's body; empty if there is no body. Fields that are not read keep their original text.
async fn body_object(request: Request<Body>) -> Result<Object, Failure> {
    Ok(body::object(request, BODY_BYTES_MAX).await?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned() {
        for (path, expect) in [
            ("/info", None),
            ("/", None),
            ("/containers/a/", None),
            ("//info", Some("/info")),
            ("/v1.40/./containers/../info", Some("/v1.40/info")),
            ("/../..", Some("/")),
        ] {
            assert_eq!(cleaned(path).as_deref(), expect, "{path}");
        }
    }
}

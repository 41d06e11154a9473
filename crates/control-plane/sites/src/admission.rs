//! Checks the labels `swarm.http*` and the secrets that they name, before a change is stored.
//!
//! 1. While the proxy is disabled, the labels are not checked, and change nothing.
//! 2. A fault refuses a change of the labels. If the labels stay the same, it is only a warning.
//! 3. A new route must be free, must not share the dashboard's host, and must not close a loop of redirects. No scope may
//!    reach into a route of another service, whichever of the two comes later.
//! 4. The secrets that routes name must be usable, and can't be removed or replaced with unusable ones.
//! 5. A guard among the containers' labels protects nothing, so a routed service can't get one.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::SystemTime;

use swarm_proto::timestamp::unix_ms;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Service, ServiceSpec};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::dashboard;
use swarm_task_rules::labels::http::{
    Http, InvalidHttp, PASSWORD, REDIRECT_FROM, ROUTES, RouteName, Tls,
};
use swarm_task_rules::labels::spelling;
use swarm_tls::{SiteCertificate, SiteCertificateError};

use crate::options::{self, SERVICE_BYTES_MAX};
pub use crate::passwords::{LineProblem, PasswordsError};
use crate::routes::{self, Routes};
use crate::{service, settings};

/// Why a service can't have its routes. Users see these texts.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum RouteError {
    #[error(transparent)]
    Label(#[from] InvalidHttp),
    #[error("the label {ROUTES} has no effect until an admin runs \"swarm proxy enable\"")]
    Disabled,
    #[error(
        "the label {ROUTES} has no effect on containers; in a stack file, it belongs under deploy.labels"
    )]
    Misplaced,
    #[error("no certificate is ordered until an admin runs \"swarm proxy enable --accept-terms\"")]
    Terms,
    #[error("the route {0} belongs to another service, which \"swarm proxy ls\" shows")]
    Taken(RouteName),
    #[error(
        "a scope would take requests from the route {0} of another service; put the option on that service, or name the scope's route in {ROUTES} to take them"
    )]
    ScopeTakes(RouteName),
    #[error(
        "a scope of another service, which \"swarm proxy ls\" shows, would take requests from the route {0}; move that option to this service, or name the scope's route in that service's {ROUTES}"
    )]
    TakenByScope(RouteName),
    #[error(
        "the dashboard can't share the host {0} with another service, which could read its password"
    )]
    SharedWithDashboard(String),
    #[error(
        "secret {0} not found; create it with \"docker secret create\", and give swarm.http.tls its full name"
    )]
    NoSecret(String),
    #[error("secret {0} is no certificate: {1}")]
    BadSecret(String, SiteCertificateError),
    #[error(
        "the certificate in secret {0} is not valid for {1}, which is none of its subject alternative names; swarm.http.tls@{1} can give that host another one"
    )]
    WrongName(String, String),
    #[error("the certificate in secret {0} has expired")]
    Expired(String),
    #[error("secret {0} is in use as the certificate of service {1}")]
    SecretInUse(String, String),
    #[error("secret {0} is in use for the passwords of service {1}")]
    PasswordsInUse(String, String),
    #[error(
        "secret {0} not found; create it with \"docker secret create\", and give {PASSWORD} its full name"
    )]
    NoPasswords(String),
    #[error("secret {0} is no list of passwords: {1}")]
    BadPasswords(String, PasswordsError),
    #[error(
        "the label {0} guards nothing on containers; in a stack file, it belongs under deploy.labels"
    )]
    MisplacedGuard(&'static str),
    #[error(
        "the headers, addresses and users of the service's routes take more than {SERVICE_BYTES_MAX} bytes in all"
    )]
    TooLarge,
    #[error("label {REDIRECT_FROM}: other services redirect {0} back to {1}")]
    Loop(String, String),
}

/// Derives from a specification's labels how the proxy reaches its tasks. Returns a warning.
pub fn settle(
    tables: &Tables,
    spec: &mut ServiceSpec,
    current: Option<&Service>,
    now: SystemTime,
) -> Result<Option<RouteError>, RouteError> {
    let wanted = routes::labels(Some(spec));
    let is_unchanged = wanted == routes::labels(current.and_then(|service| service.spec.as_ref()));
    let present = current.and_then(|service| service.endpoint_spec()?.http.clone());
    let is_dashboard =
        spec.annotations.as_ref().is_some_and(|annotations| annotations.name == dashboard::SERVICE);
    let is_enabled = service::find(tables).is_some();
    let (target, warning) = match wanted.transpose() {
        None => (None, (is_enabled && is_misplaced(spec)).then_some(RouteError::Misplaced)),
        Some(_) if !is_enabled => (present, (!is_unchanged).then_some(RouteError::Disabled)),
        Some(wanted) => match wanted
            .map_err(RouteError::from)
            .and_then(|http| check(tables, http, current, is_dashboard, now))
        {
            Ok(http) => {
                let orders = http.tls.values().any(|tls| *tls == Tls::Acme);
                let lacks_terms = orders && !settings::read(tables).accepts_terms;
                (Some(http.target), lacks_terms.then_some(RouteError::Terms))
            }
            // An old fault does not prevent other changes of the service.
            Err(error) if is_unchanged => (present, Some(error)),
            Err(error) => return Err(error),
        },
    };
    let misplaced = misplaced_guard(spec).filter(|_| target.is_some());
    let was_misplaced =
        current.and_then(|service| misplaced_guard(service.spec.as_ref()?)).is_some();
    if let Some(label) = misplaced
        && !was_misplaced
    {
        return Err(RouteError::MisplacedGuard(label));
    }
    if target.is_some() || spec.endpoint.is_some() {
        spec.endpoint.get_or_insert_default().http = target;
    }
    Ok(warning.or(misplaced.map(RouteError::MisplacedGuard)))
}

/// Refuses tables in which a secret was just removed or replaced, if a site would lose its certificate or its users.
pub fn check_secret(tables: &Tables, name: &str, now: SystemTime) -> Result<(), RouteError> {
    if service::find(tables).is_none() {
        return Ok(());
    }
    check_passwords(tables, name)?;
    let routes = Routes::of(tables);
    let mut users = routes
        .0
        .iter()
        .filter(|(_, (_, tls))| {
            tls.secret().is_some_and(|secret| secret.eq_ignore_ascii_case(name))
        })
        .peekable();
    let Some((_, (service, _))) = users.peek() else { return Ok(()) };
    if routes::secret(tables, name).is_none() {
        return Err(RouteError::SecretInUse(name.to_owned(), service.name().to_owned()));
    }
    check_certificate(tables, name, users.map(|(route, _)| route), now)
}

pub(crate) fn certificate(tables: &Tables, name: &str) -> Result<SiteCertificate, RouteError> {
    let pem = routes::secret(tables, name).ok_or_else(|| RouteError::NoSecret(name.to_owned()))?;
    SiteCertificate::parse(pem).map_err(|error| RouteError::BadSecret(name.to_owned(), error))
}

fn check_passwords(tables: &Tables, name: &str) -> Result<(), RouteError> {
    for (service, http) in routes::routed(tables) {
        if !http.passwords().any(|secret| secret.eq_ignore_ascii_case(name)) {
            continue;
        }
        if routes::secret(tables, name).is_none() {
            return Err(RouteError::PasswordsInUse(name.to_owned(), service.name().to_owned()));
        }
        options::users(tables, name)?;
        options::of_routes(tables, &http)?;
    }
    Ok(())
}

fn container_labels(spec: &ServiceSpec) -> impl Iterator<Item = &String> {
    let container = match spec.task.as_ref().and_then(|task| task.runtime.as_ref()) {
        Some(Runtime::Container(container)) => Some(container),
        _ => None,
    };
    container.into_iter().flat_map(|container| container.labels.keys())
}

/// Whether the containers have the label with the routes.
fn is_misplaced(spec: &ServiceSpec) -> bool {
    container_labels(spec).any(|name| name == ROUTES)
}

/// A guard that only the containers have, even if it is misspelt.
fn misplaced_guard(spec: &ServiceSpec) -> Option<&'static str> {
    let is_of_service = |name: &String| {
        spec.annotations.as_ref().is_some_and(|annotations| annotations.labels.contains_key(name))
    };
    let misplaced = container_labels(spec).filter(|name| !is_of_service(name));
    misplaced.filter_map(|name| spelling::resembled_guard(name)).min()
}

fn check(
    tables: &Tables,
    http: Http,
    current: Option<&Service>,
    is_dashboard: bool,
    now: SystemTime,
) -> Result<Http, RouteError> {
    let id = current.map_or("", |service| &service.id);
    check_owners(tables, &http, id, is_dashboard)?;
    check_scopes(tables, &http, id)?;
    check_loops(tables, &http, id)?;
    for name in http.certificates() {
        let users = http.tls.iter().filter(|(_, tls)| tls.secret() == Some(name));
        check_certificate(tables, name, users.map(|(route, _)| route), now)?;
    }
    http.passwords().try_for_each(|name| options::users(tables, name).map(drop))?;
    options::of_routes(tables, &http)?;
    Ok(http)
}

/// Refuses a new route that another service has, or that shares a host with the dashboard. Routes that the service has
/// already are not checked, since version 0.3.0 allowed routes that differ only in case.
fn check_owners(
    tables: &Tables,
    http: &Http,
    id: &str,
    is_dashboard: bool,
) -> Result<(), RouteError> {
    let routes = Routes::of(tables).0;
    let is_kept = |name: &RouteName| routes.get(name).is_some_and(|(owner, _)| owner.id == id);
    for name in http.routes.iter().filter(|name| !is_kept(name)) {
        let first = RouteName { host: name.host.clone(), prefix: String::new() };
        let of_host = routes.range(first..).take_while(|(other, _)| other.host == name.host);
        for (other, (owner, _)) in of_host.filter(|(_, (owner, _))| owner.id != id) {
            if other.is_same(name) {
                return Err(RouteError::Taken(name.clone()));
            }
            if is_dashboard || owner.name() == dashboard::SERVICE {
                return Err(RouteError::SharedWithDashboard(name.host.clone()));
            }
        }
    }
    Ok(())
}

/// Refuses a scope within another service's route, and a route around another service's scope. The scope's requests
/// would pass by the guards of that route. A conflict that exists already does not prevent other changes.
fn check_scopes(tables: &Tables, http: &Http, id: &str) -> Result<(), RouteError> {
    let (own, others): (Vec<_>, Vec<_>) =
        routes::routed(tables).partition(|(service, _)| service.id == id);
    let before = own.first().map(|(_, before)| before);
    let was_over = |name: &RouteName| before.is_some_and(|before| before.has_scope_over(name));
    let is_new = |name: &RouteName| before.is_none_or(|before| !before.routes.contains(name));
    for (_, other) in &others {
        for name in &other.routes {
            if http.has_scope_over(name) && !was_over(name) {
                return Err(RouteError::ScopeTakes(name.clone()));
            }
        }
        for name in &http.routes {
            if is_new(name) && other.has_scope_over(name) {
                return Err(RouteError::TakenByScope(name.clone()));
            }
        }
    }
    Ok(())
}

/// Each redirect of a service, as its source and its target.
fn redirects(http: &Http) -> Vec<(String, String)> {
    let routes = http.options.iter();
    routes
        .filter_map(|(name, options)| Some((name.host.clone(), options.redirect_to.clone()?)))
        .collect()
}

/// Refuses a redirect that leads back to its source, through the redirects of any services.
fn check_loops(tables: &Tables, http: &Http, id: &str) -> Result<(), RouteError> {
    let own = redirects(http);
    if own.is_empty() {
        return Ok(());
    }
    let others = routes::routed(tables).filter(|(service, _)| service.id != id);
    let all = Vec::from_iter(others.flat_map(|(_, http)| redirects(&http)).chain(own.clone()));
    for (source, target) in &own {
        let mut reached = BTreeSet::new();
        let mut pending = vec![target];
        while let Some(host) = pending.pop() {
            if host == source {
                return Err(RouteError::Loop(target.clone(), source.clone()));
            }
            if reached.insert(host) {
                pending.extend(all.iter().filter(|(from, _)| from == host).map(|(_, to)| to));
            }
        }
    }
    Ok(())
}

fn check_certificate<'a>(
    tables: &Tables,
    name: &str,
    mut routes: impl Iterator<Item = &'a RouteName>,
    now: SystemTime,
) -> Result<(), RouteError> {
    let certificate = certificate(tables, name)?;
    match routes.find(|route| !certificate.covers(&route.host)) {
        Some(route) => Err(RouteError::WrongName(name.to_owned(), route.host.clone())),
        None if certificate.expires_ms < unix_ms(now) => Err(RouteError::Expired(name.to_owned())),
        None => Ok(()),
    }
}

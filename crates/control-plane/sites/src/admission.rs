//! Checks the labels `swarm.http*` and the secrets that they name, before a change is stored.

use std::time::SystemTime;

use swarm_proto::timestamp::unix_ms;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Service, ServiceSpec};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::http::{Http, InvalidHttp, ROUTES, RouteName, Tls};
use swarm_tls::{SiteCertificate, SiteCertificateError};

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
        "secret {0} not found; create it with \"docker secret create\", and give swarm.http.tls its full name"
    )]
    NoSecret(String),
    #[error("secret {0} is no certificate: {1}")]
    BadSecret(String, SiteCertificateError),
    #[error(
        "the certificate in secret {0} is not valid for {1}, which is none of its subject alternative names"
    )]
    WrongName(String, String),
    #[error("the certificate in secret {0} has expired")]
    Expired(String),
    #[error("secret {0} is in use as the certificate of service {1}")]
    SecretInUse(String, String),
}

/// Derives from a specification's labels how the proxy reaches its tasks. Returns a warning.
pub fn settle(
    tables: &Tables,
    spec: &mut ServiceSpec,
    current: Option<&Service>,
    now: SystemTime,
) -> Result<Option<RouteError>, RouteError> {
    let wanted = routes::labels(Some(spec));
    let is_unchanged = wanted == routes::labels(current.and_then(|it| it.spec.as_ref()));
    let present = current.and_then(|it| it.endpoint_spec()?.http.clone());
    let (target, warning) = match wanted.transpose() {
        None => (
            None,
            (is_misplaced(spec) && service::find(tables).is_some())
                .then_some(RouteError::Misplaced),
        ),
        Some(_) if service::find(tables).is_none() => {
            (present, (!is_unchanged).then_some(RouteError::Disabled))
        }
        Some(wanted) => match wanted
            .map_err(RouteError::from)
            .and_then(|http| check(tables, http, current, now))
        {
            Ok(http) => {
                let lacks_terms = http.tls == Tls::Acme && !settings::read(tables).accepts_terms;
                (Some(http.target), lacks_terms.then_some(RouteError::Terms))
            }
            // An old fault does not prevent other changes of the service.
            Err(error) if is_unchanged => (present, Some(error)),
            Err(error) => return Err(error),
        },
    };
    if target.is_some() || spec.endpoint.is_some() {
        spec.endpoint.get_or_insert_default().http = target;
    }
    Ok(warning)
}

/// Refuses tables in which a secret was just removed or replaced, if a site would lose its certificate.
pub fn check_secret(tables: &Tables, name: &str, now: SystemTime) -> Result<(), RouteError> {
    let Some(routes) = service::find(tables).map(|_| Routes::of(tables)) else { return Ok(()) };
    let mut users = routes
        .0
        .iter()
        .filter(|(_, (_, tls))| matches!(tls, Tls::Secret(it) if it.eq_ignore_ascii_case(name)))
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

fn is_misplaced(spec: &ServiceSpec) -> bool {
    let runtime = spec.task.as_ref().and_then(|it| it.runtime.as_ref());
    matches!(runtime, Some(Runtime::Container(it)) if it.labels.contains_key(ROUTES))
}

fn check(
    tables: &Tables,
    http: Http,
    current: Option<&Service>,
    now: SystemTime,
) -> Result<Http, RouteError> {
    let routes = Routes::of(tables);
    for name in &http.routes {
        if routes.0.get(name).is_some_and(|(owner, _)| current.is_none_or(|it| it.id != owner.id)) {
            return Err(RouteError::Taken(name.clone()));
        }
    }
    if let Tls::Secret(name) = &http.tls {
        check_certificate(tables, name, http.routes.iter(), now)?;
    }
    Ok(http)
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

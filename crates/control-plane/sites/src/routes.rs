//! Derives the routes from the tables.

use std::collections::BTreeMap;

use swarm_proto::proxy::{Route, Routing};
use swarm_proto::v1::{Secret, Service, ServiceSpec};
use swarm_store::{Change, Commit, Kind, Object as _, Tables};
use swarm_task_rules::labels::http::{Http, InvalidHttp, ROUTES, RouteName, Tls};
use swarm_task_rules::proxy::SERVICE;

use crate::records::{NAMES, SETTINGS};
use crate::settings;
use crate::traffic::is_updating;

/// The tables that routes and certificates come from.
pub const SOURCES: &[Kind] = &[Kind::Service, Kind::Secret, Kind::Resource];

/// The routes that are in effect, each with its service.
pub struct Routes<'a>(pub(crate) BTreeMap<RouteName, (&'a Service, Tls)>);

impl<'a> Routes<'a> {
    /// If an automatic rollback has brought back a route that another service has by now, the older service gets it.
    pub fn of(tables: &'a Tables) -> Self {
        let mut services: Vec<_> = tables.iter::<Service>().filter(|it| is_routed(it)).collect();
        services.sort_by_key(|it| {
            it.meta.as_ref().and_then(|meta| meta.created_at).map(|at| (at.seconds, at.nanos))
        });
        let mut routes = BTreeMap::new();
        for service in services {
            let Ok(Some(http)) = labels(service.spec.as_ref()) else { continue };
            for name in http.routes {
                routes.entry(name).or_insert((&**service, http.tls.clone()));
            }
        }
        Self(routes)
    }

    /// The routes as the proxies get them.
    pub fn routing(&self, tables: &Tables) -> Routing {
        let settings = settings::read(tables);
        let routes = self.0.iter().map(|(name, (service, tls))| Route {
            host: name.host.clone(),
            prefix: name.prefix.clone(),
            service_id: service.id.clone(),
            has_tls: *tls != Tls::Off,
            uses_acme: *tls == Tls::Acme,
            prefers_near: !is_updating(service),
            options: None,
        });
        Routing {
            routes: routes.collect(),
            account_thumbprint: settings::thumbprint(&settings).unwrap_or_default(),
            trusted_proxies: settings.trusted_proxies,
        }
    }
}

/// Whether a commit may have changed a route, a certificate or a setting.
pub fn are_touched_by(commit: &Commit) -> bool {
    commit.resync
        || commit.changes.iter().any(|change| match change {
            Change::Service(delta) => {
                delta.old.iter().chain(&delta.new).any(|it| is_routed(it) || it.name() == SERVICE)
            }
            Change::Resource(delta) => {
                delta.new.iter().any(|it| [NAMES.name, SETTINGS.name].contains(&it.kind.as_str()))
            }
            Change::Secret(_) => true,
            _ => false,
        })
}

/// The services with the label, whether or not it is in effect.
pub fn labelled(tables: &Tables) -> impl Iterator<Item = &Service> {
    tables
        .iter::<Service>()
        .map(|it| &**it)
        .filter(|it| it.annotations().is_some_and(|it| it.labels.contains_key(ROUTES)))
}

pub(crate) fn is_routed(service: &Service) -> bool {
    service.endpoint_spec().is_some_and(|it| it.http.is_some())
}

pub(crate) fn labels(spec: Option<&ServiceSpec>) -> Result<Option<Http>, InvalidHttp> {
    spec.and_then(|it| it.annotations.as_ref()).map_or(Ok(None), |it| Http::read(&it.labels))
}

pub(crate) fn secret<'a>(tables: &'a Tables, name: &str) -> Option<&'a [u8]> {
    Some(&tables.by_name::<Secret>(name)?.spec.as_ref()?.data)
}

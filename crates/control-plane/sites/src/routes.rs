//! Derives the routes from the tables.
//!
//! Admission keeps services from sharing a route, but an automatic rollback may bring back a route that another service
//! has by now. These rules then decide:
//!
//! 1. The dashboard has its host to itself.
//! 2. Otherwise the older service gets the route.
//! 3. A service with invalid labels gets only the routes that no other wants, and they admit nobody.
//!
//! A guard that an update removes stays in force until the tasks that were behind it are gone.

use std::collections::{BTreeMap, HashMap, HashSet};

use swarm_orchestrator::revise::has_outgoing_tasks;
use swarm_proto::proxy::{Route, RouteOptions, Routing};
use swarm_proto::v1::{Secret, Service, ServiceSpec};
use swarm_store::{Change, Commit, Kind, Object as _, Tables};
use swarm_task_rules::dashboard;
use swarm_task_rules::labels::http::{Claim, Http, InvalidHttp, ROUTES, RouteName, Tls, guards};
use swarm_task_rules::proxy::SERVICE;

use crate::records::{NAMES, SETTINGS};
use crate::traffic::is_updating;
use crate::{options, settings};

/// The tables that routes and certificates come from.
pub const SOURCES: &[Kind] = &[Kind::Service, Kind::Secret, Kind::Resource];

/// The routes that are in effect, each with its service.
pub struct Routes<'a>(pub(crate) BTreeMap<RouteName, (&'a Service, Tls)>);

/// The order in which services get their routes. The least comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Seniority {
    Dashboard,
    /// The seconds and nanoseconds of the service's creation.
    Created(Option<(i64, i32)>),
}

impl Seniority {
    fn of(service: &Service) -> Self {
        if service.name() == dashboard::SERVICE {
            return Self::Dashboard;
        }
        let created_at = service.meta.as_ref().and_then(|meta| meta.created_at);
        Self::Created(created_at.map(|at| (at.seconds, at.nanos)))
    }
}

impl<'a> Routes<'a> {
    /// Gives each route to one service.
    pub fn of(tables: &'a Tables) -> Self {
        let mut services: Vec<_> =
            tables.iter::<Service>().filter(|service| is_routed(service)).collect();
        services.sort_by_key(|service| Seniority::of(service));
        let mut routes = BTreeMap::new();
        let mut invalid = Vec::new();
        for service in services {
            match labels_in_force(tables, service) {
                Ok(Some(http)) => add(&mut routes, service, http.tls),
                Ok(None) => {}
                Err(_) => invalid.push(service),
            }
        }
        for service in invalid {
            if let Some(claim) =
                service.annotations().map(|annotations| Claim::of(&annotations.labels))
            {
                add(&mut routes, service, claim.tls);
            }
        }
        Self(routes)
    }

    /// Whether the end of a task may change a route, which [`are_touched_by`] does not notice.
    pub fn depend_on_tasks(&self, tables: &Tables) -> bool {
        self.0.values().any(|(service, _)| retains_guards(tables, service))
    }

    /// The routes as the proxies get them.
    pub fn routing(&self, tables: &Tables) -> Routing {
        let settings = settings::read(tables);
        let mut by_service = HashMap::new();
        let routes = self.0.iter().map(|(name, (service, tls))| {
            let all = by_service.entry(&service.id).or_insert_with(|| {
                let http = labels_in_force(tables, service).ok()??;
                options::of_routes(tables, &http).ok()
            });
            let options = all.as_mut().and_then(|all| all.remove(name));
            let options = options.unwrap_or_else(options::closed);
            Route {
                host: name.host.clone(),
                prefix: name.prefix.clone(),
                service_id: service.id.clone(),
                has_tls: *tls != Tls::Off,
                uses_acme: *tls == Tls::Acme,
                prefers_near: !is_updating(service),
                options: Some(options).filter(|options| *options != RouteOptions::default()),
            }
        });
        Routing {
            routes: hide_guarded(routes.collect()),
            account_thumbprint: settings::thumbprint(&settings).unwrap_or_default(),
            trusted_proxies: settings.trusted_proxies,
        }
    }
}

/// Gives a service those of the `wanted` routes that are still free.
fn add<'a>(
    routes: &mut BTreeMap<RouteName, (&'a Service, Tls)>,
    service: &'a Service,
    wanted: BTreeMap<RouteName, Tls>,
) {
    for (name, tls) in wanted {
        let whole = RouteName { host: name.host.clone(), prefix: String::new() };
        let is_reserved = routes
            .get(&whole)
            .is_some_and(|(owner, _)| owner.name() == dashboard::SERVICE && owner.id != service.id);
        if !is_reserved {
            routes.entry(name).or_insert((service, tls));
        }
    }
}

/// Whether a commit may have changed a route, a certificate or a setting.
pub fn are_touched_by(commit: &Commit) -> bool {
    commit.resync
        || commit.changes.iter().any(|change| match change {
            Change::Service(delta) => delta
                .old
                .iter()
                .chain(&delta.new)
                .any(|service| is_routed(service) || service.name() == SERVICE),
            Change::Resource(delta) => delta
                .new
                .iter()
                .any(|resource| [NAMES.name, SETTINGS.name].contains(&resource.kind.as_str())),
            Change::Secret(_) => true,
            _ => false,
        })
}

/// The services with the label, whether or not it is in effect.
pub fn labelled(tables: &Tables) -> impl Iterator<Item = &Service> {
    tables.iter::<Service>().map(|service| &**service).filter(|service| {
        service.annotations().is_some_and(|annotations| annotations.labels.contains_key(ROUTES))
    })
}

/// Names a service that has a guard only in the options of its routes. A proxy's container can be much older than its
/// daemon, and one that knows no options must find no task.
fn hide_guarded(mut routes: Vec<Route>) -> Vec<Route> {
    let is_guard =
        |options: &RouteOptions| options.passwords.is_some() || !options.allowed.is_empty();
    let guarded = routes.iter().filter(|route| route.options.as_ref().is_some_and(is_guard));
    let guarded: HashSet<String> = guarded.map(|route| route.service_id.clone()).collect();
    for route in routes.iter_mut().filter(|route| guarded.contains(&route.service_id)) {
        route.options.get_or_insert_default().service_id = std::mem::take(&mut route.service_id);
    }
    routes
}

/// The services whose labels are in effect and valid.
pub(crate) fn routed(tables: &Tables) -> impl Iterator<Item = (&Service, Http)> {
    let services = tables.iter::<Service>().filter(|service| is_routed(service));
    services.filter_map(|service| Some((&**service, labels(service.spec.as_ref()).ok()??)))
}

/// Whether admission has put the service's labels into effect.
pub(crate) fn is_routed(service: &Service) -> bool {
    service.endpoint_spec().is_some_and(|endpoint| endpoint.http.is_some())
}

/// What the proxies apply for a service: its labels, and the guards of its outgoing tasks.
fn labels_in_force(tables: &Tables, service: &Service) -> Result<Option<Http>, InvalidHttp> {
    match service.annotations().filter(|_| retains_guards(tables, service)) {
        Some(present) => {
            Http::read(&guards::with_retained(&present.labels, &service.retained_guards))
        }
        None => labels(service.spec.as_ref()),
    }
}

fn retains_guards(tables: &Tables, service: &Service) -> bool {
    !service.retained_guards.is_empty() && has_outgoing_tasks(tables, service)
}

pub(crate) fn labels(spec: Option<&ServiceSpec>) -> Result<Option<Http>, InvalidHttp> {
    spec.and_then(|spec| spec.annotations.as_ref())
        .map_or(Ok(None), |annotations| Http::read(&annotations.labels))
}

/// The content of the secret with this name.
pub(crate) fn secret<'a>(tables: &'a Tables, name: &str) -> Option<&'a [u8]> {
    Some(&tables.by_name::<Secret>(name)?.spec.as_ref()?.data)
}

//! The state of each route, for `swarm proxy ls` and for findings.

use std::collections::HashMap;
use std::time::Instant;

use swarm_proto::reports::ObservedRoute;
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::http::Tls;

use crate::admission::{RouteError, certificate};
use crate::routes::{self, Routes};
use crate::traffic::Ledger;
use crate::{records, schedule, service, settings};

const NO_PROXY: &str = "no task of the service swarm-proxy runs";
const UNSETTLED: &str =
    "the label is not in effect yet; any update of the service applies it, or says why it can't";

/// All routes, by name. While the proxy is disabled, a label that was never in effect is the user's own.
pub fn observe(tables: &Tables, traffic: &Ledger, now: Instant) -> Vec<ObservedRoute> {
    let routes = Routes::of(tables);
    let is_enabled = service::find(tables).is_some();
    let serves = service::serves(tables);
    let hosts = certificates(tables, &routes);
    let mut all = Vec::new();
    for service in routes::labelled(tables).filter(|it| is_enabled || routes::is_routed(it)) {
        let is_failing = traffic.is_failing(service, now);
        let mut add = |route| {
            all.push(ObservedRoute {
                service_id: service.id.clone(),
                service_name: service.name().to_owned(),
                ..route
            })
        };
        let failed = |error: String| ObservedRoute { error, ..ObservedRoute::default() };
        let http = routes::labels(service.spec.as_ref())
            .inspect_err(|error| add(failed(error.to_string())));
        for name in http.into_iter().flatten().flat_map(|http| http.routes) {
            let traffic = traffic.of(&name.to_string());
            let state = match routes.0.get(&name) {
                _ if !is_enabled => failed(RouteError::Disabled.to_string()),
                _ if !serves => failed(NO_PROXY.to_owned()),
                None => failed(UNSETTLED.to_owned()),
                Some((owner, _)) if owner.id != service.id => {
                    failed(RouteError::Taken(name.clone()).to_string())
                }
                Some((_, Tls::Off)) => {
                    ObservedRoute { tls: Tls::Off.to_string(), traffic, ..ObservedRoute::default() }
                }
                Some(_) => ObservedRoute { traffic, ..hosts[name.host.as_str()].clone() },
            };
            add(ObservedRoute { name: name.to_string(), is_failing, ..state });
        }
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

/// The fields that concern the certificate, for each host with TLS.
fn certificates<'a>(tables: &Tables, routes: &'a Routes) -> HashMap<&'a str, ObservedRoute> {
    let settings = settings::read(tables);
    let mut secrets = HashMap::new();
    let mut hosts = HashMap::new();
    for (host, tls) in routes.sources() {
        let state = hosts
            .entry(host)
            .or_insert(ObservedRoute { tls: tls.to_string(), ..ObservedRoute::default() });
        if let Tls::Secret(name) = tls {
            match secrets.entry(name).or_insert_with(|| certificate(tables, name)) {
                Ok(found) if found.covers(host) => state.expires_ms = found.expires_ms,
                Ok(_) => {
                    state.certificate_error =
                        RouteError::WrongName(name.clone(), host.to_owned()).to_string()
                }
                Err(error) => state.certificate_error = error.to_string(),
            }
            continue;
        }
        let record = records::of(tables, host);
        state.expires_ms = record.issued.as_ref().map_or(0, |it| it.expires_at);
        if !settings.accepts_terms {
            state.certificate_error = RouteError::Terms.to_string();
        } else if !record.error.is_empty() {
            state.retry_ms =
                schedule::next(&record, &settings.acme_directory).0.max(record.failed_at);
            state.certificate_error = record.error;
        }
    }
    hosts
}

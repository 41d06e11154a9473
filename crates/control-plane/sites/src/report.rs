//! The state of each route, for `swarm proxy ls` and for findings.

use std::collections::HashMap;
use std::time::Instant;

use swarm_proto::proxy::{NameRecord, Settings};
use swarm_proto::reports::ObservedRoute;
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::http::Tls;

use crate::admission::RouteError;
use crate::certificates::Sources;
use crate::quota::Quota;
use crate::routes::{self, Routes};
use crate::schedule::{Step, Wait};
use crate::time::{self, SECOND};
use crate::traffic::Ledger;
use crate::{records, service, settings, shelf};

const NO_PROXY: &str = "no task of the service swarm-proxy runs";
const UNSETTLED: &str =
    "the label is not in effect yet; any update of the service applies it, or says why it can't";
const INFERIOR: &str =
    "fewer clients accept the present authority's certificate, which serves only after that";
/// A shorter wait is no fault.
const WAIT_MIN: i64 = 10 * SECOND;

/// All routes, by name. While the proxy is disabled, a label that was never in effect is the user's own.
pub fn observe(tables: &Tables, traffic: &Ledger, now: Instant) -> Vec<ObservedRoute> {
    let routes = Routes::of(tables);
    let is_enabled = service::find(tables).is_some();
    let serves = service::serves(tables);
    let hosts = certificates(tables, &routes);
    let mut all = Vec::new();
    for service in routes::labelled(tables).filter(|it| is_enabled || routes::is_routed(it)) {
        let is_failing = traffic.is_failing(service, now);
        let faults = crate::options::faults(tables, service);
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
                _ if faults.contains_key(&name) => failed(faults[&name].clone()),
                Some((_, Tls::Off)) => {
                    ObservedRoute { tls: Tls::Off.to_string(), traffic, ..ObservedRoute::default() }
                }
                Some(_) => ObservedRoute { traffic, ..hosts[name.host.as_str()].clone() },
            };
            let has_retired_key =
                hosts.get(name.host.as_str()).is_some_and(|it| it.has_retired_key);
            add(ObservedRoute { name: name.to_string(), is_failing, has_retired_key, ..state });
        }
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

/// The fields that concern the certificate, for each host with TLS.
fn certificates<'a>(tables: &Tables, routes: &'a Routes) -> HashMap<&'a str, ObservedRoute> {
    let settings = settings::read(tables);
    let now = time::now();
    let sources = Sources::of(routes, tables, now);
    let quota = Quota::new(&settings, &Vec::from_iter(records::all(tables)), now);
    let hosts = routes.sources().into_iter().map(|(host, tls)| {
        let state = match sources.own(host) {
            Some(own) => {
                let certificate_error = own.fault.clone().unwrap_or_default();
                ObservedRoute { certificate_error, ..ObservedRoute::default() }
            }
            None => of_orders(&records::of(tables, host), &settings, &quota, now),
        };
        let expires_ms = sources.serving(tables, host, now).map_or(0, |(_, end)| end);
        (host, ObservedRoute { tls: tls.to_string(), expires_ms, ..state })
    });
    hosts.collect()
}

/// What has failed, and why and how long the next attempt waits.
fn of_orders(record: &NameRecord, settings: &Settings, quota: &Quota, now: i64) -> ObservedRoute {
    let next = quota.next(record);
    let has_failed = !record.error.is_empty();
    let waits = next.step != Step::Ask
        && next.wait != Wait::NotDue
        && next.at > now + if has_failed { 0 } else { WAIT_MIN };
    let (certificate_error, retry_ms) = match (has_failed, waits) {
        _ if !settings.accepts_terms => (RouteError::Terms.to_string(), 0),
        (true, true) => (format!("{}; {}", record.error, next.wait), next.at),
        (true, false) => (record.error.clone(), next.at.max(record.failed_at)),
        (false, true) => (next.wait.to_string(), next.at),
        _ if shelf::is_inferior(record, &settings.acme_directory, now) => (INFERIOR.to_owned(), 0),
        _ => (String::new(), 0),
    };
    let has_retired_key = record.issued.as_ref().is_some_and(|it| it.is_retired);
    ObservedRoute { certificate_error, retry_ms, has_retired_key, ..ObservedRoute::default() }
}

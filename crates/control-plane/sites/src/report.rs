//! The state of each route, for `swarm proxy ls` and for findings.
//!
//! A route shows only its first fault, in this order: the proxy is disabled, no proxy runs, the label is not in effect,
//! another service has the route, its options fail. Only a route without these shows its traffic and its certificate.

use std::collections::HashMap;
use std::time::Instant;

use swarm_proto::Phrase;
use swarm_proto::proxy::cue::Kind;
use swarm_proto::proxy::sight::Lead;
use swarm_proto::proxy::{NameRecord, Settings};
use swarm_proto::reports::ObservedRoute;
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::http::Tls;

use crate::admission::RouteError;
use crate::certificates::Sources;
use crate::probe::lead_of;
use crate::quota::Quota;
use crate::routes::{self, Routes};
use crate::schedule::{self, Step, Wait};
use crate::time::{self, SECOND};
use crate::traffic::{Ledger, is_outage};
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
    for service in
        routes::labelled(tables).filter(|service| is_enabled || routes::is_routed(service))
    {
        let faults = crate::options::faults(tables, service);
        let service_id = &service.id;
        let service_name = service.name();
        let http = match routes::labels(service.spec.as_ref()) {
            Ok(http) => http,
            Err(error) => {
                all.push(ObservedRoute {
                    service_id: service_id.clone(),
                    service_name: service_name.to_owned(),
                    ..failed(error.to_string())
                });
                continue;
            }
        };
        for name in http.into_iter().flat_map(|http| http.routes) {
            let trouble = traffic.trouble(tables, service, &name.to_string(), now);
            let is_failing = trouble.as_ref().is_some_and(is_outage);
            let traffic = traffic.of(&name.to_string());
            let state = match routes.0.get(&name) {
                _ if !is_enabled => failed(RouteError::Disabled.to_string()),
                _ if !serves => failed(NO_PROXY.to_owned()),
                None => failed(UNSETTLED.to_owned()),
                Some((owner, _)) if owner.id != service.id => {
                    failed(RouteError::Taken(name.clone()).to_string())
                }
                _ if let Some(fault) = faults.get(&name) => failed(fault.clone()),
                Some((_, Tls::Off)) => {
                    ObservedRoute { tls: Tls::Off.to_string(), traffic, ..ObservedRoute::default() }
                }
                Some(_) => ObservedRoute { traffic, ..hosts[name.host.as_str()].clone() },
            };
            let has_retired_key =
                hosts.get(name.host.as_str()).is_some_and(|host| host.has_retired_key);
            all.push(ObservedRoute {
                service_id: service_id.clone(),
                service_name: service_name.to_owned(),
                name: name.to_string(),
                is_failing,
                trouble,
                has_retired_key,
                ..state
            });
        }
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

fn failed(error: String) -> ObservedRoute {
    ObservedRoute { error, ..ObservedRoute::default() }
}

/// The fields that concern the certificate, for each host with TLS.
fn certificates<'a>(tables: &Tables, routes: &'a Routes) -> HashMap<&'a str, ObservedRoute> {
    let settings = settings::read(tables);
    let now = time::now();
    let sources = Sources::of(routes, tables, now);
    let quota = Quota::new(&settings, &Vec::from_iter(records::all(tables)), now);
    let hosts = routes.sources().into_iter().map(|(host, tls)| {
        let state = match sources.secret(host) {
            Some(secret) => {
                let certificate_error = secret.fault.clone().unwrap_or_default();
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
    let ignored_wait = if has_failed && next.wait != Wait::NameLimit { 0 } else { WAIT_MIN };
    let wants_certificate = next.step != Step::Ask && next.wait != Wait::NotDue;
    let waits = wants_certificate && next.at > now + ignored_wait;
    let (certificate_error, retry_ms) = if !settings.accepts_terms {
        (RouteError::Terms.to_string(), 0)
    } else if has_failed && waits {
        // The text of a backoff suggests a command, so it is wrong while a limit would bind that command too.
        let wait = firm_wait(record, quota, now).unwrap_or(next.wait);
        (format!("{}; {wait}", failure(record)), next.at)
    } else if has_failed {
        (failure(record), next.at.max(record.failed_at))
    } else if waits {
        (next.wait.to_string(), next.at)
    } else if shelf::is_inferior(record, &settings.acme_directory, now) {
        (INFERIOR.to_owned(), 0)
    } else {
        (String::new(), 0)
    };
    let has_retired_key = record.issued.as_ref().is_some_and(|issued| issued.is_retired);
    ObservedRoute { certificate_error, retry_ms, has_retired_key, ..ObservedRoute::default() }
}

/// The last error, after its likely cause. `swarm proxy ls` shows only what precedes the first colon.
fn failure(record: &NameRecord) -> String {
    let seen = match lead_of(record) {
        Lead::Nowhere if record.is_rejected => "the leader finds no address for it",
        Lead::Elsewhere if record.is_rejected => "another server answers on port 80",
        _ => return record.error.clone(),
    };
    format!(
        "{}, so the authority has rejected it: {seen}, and the certificate follows by itself once the name leads here; {}",
        Phrase::NameLeadsElsewhere,
        record.error
    )
}

/// The wait that would remain if an admin named the host in a command.
fn firm_wait(record: &NameRecord, quota: &Quota, now: i64) -> Option<Wait> {
    let mut named = record.clone();
    schedule::cue(&mut named, Kind::Named, now);
    let next = quota.next(&named);
    (next.at > now + WAIT_MIN).then_some(next.wait)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::probe::{Answer, note};
    use crate::time::MINUTE;

    fn rejected(orders: usize) -> NameRecord {
        NameRecord {
            ordered_at: vec![0; orders],
            failures: 3,
            error: "no".into(),
            is_rejected: true,
            ..NameRecord::default()
        }
    }

    fn text(record: &NameRecord) -> String {
        let settings = Settings { accepts_terms: true, ..Settings::default() };
        of_orders(record, &settings, &Quota::new(&settings, &[], MINUTE), MINUTE).certificate_error
    }

    #[test]
    fn another_server_explains_only_a_rejection() {
        for (answer, is_rejected, expected) in [
            (Answer::Foreign, true, Phrase::NameLeadsElsewhere.text()),
            (Answer::Foreign, false, "no"),
            (Answer::Silent, true, "no"),
        ] {
            let mut record = NameRecord { is_rejected, ..rejected(1) };
            note(&mut record, &[([192, 0, 2, 1].into(), answer)], 0);
            assert!(text(&record).starts_with(expected), "{}", text(&record));
        }
    }

    #[test]
    fn a_command_is_suggested_only_if_it_ends_the_wait() {
        assert_eq!(text(&rejected(4)), format!("no; {}", Wait::Backoff));
        assert_eq!(text(&rejected(5)), format!("no; {}", Wait::NameLimit));
    }
}

//! Serves the reads with which a manager examines its swarm every few seconds, with little traffic between managers.
//!
//! The reads of one examination share one confirmation of the leader. A follower lists the nodes from its own tables,
//! and asks the leader only for the managers' statuses. If any of this fails, a read takes the usual way.

use std::time::{Duration, Instant};

use axum::extract::Request;
use axum::http::HeaderValue;
use swarm_access::Routine;
use swarm_proto::v1::ListNodesRequest;
use swarm_proto::v1::control_client::ControlClient;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;

use super::leader::{Leader, Leaders};
use super::{LIST_USERS, is_read};
use crate::control::{MemberReport, ONLY_MEMBERS};

/// Marks a read whose sender has just had the leader confirmed. Other versions ignore it.
pub(super) const CONFIRMED: &str = "swarm-confirmed";
const LIST_NODES: &str = "/docker.swarmkit.v1.Control/ListNodes";
const GET_OBSERVATIONS: &str = "/swarm.reports.v1.Observer/GetObservations";
/// Enough for the reads of one examination, and far less than the time until the next.
const LIFETIME: Duration = Duration::from_secs(2);
/// How long the leader of a local swarm may take to report.
const REPORT_MAX: Duration = Duration::from_secs(1);

/// The latest confirmation. Concurrent reads wait for the same one.
#[derive(Default)]
pub(super) struct Confirmations(Mutex<Option<Confirmation>>);

#[derive(Clone)]
struct Confirmation {
    at: Instant,
    term: u64,
    /// `None` if this manager is the leader.
    report: Option<MemberReport>,
}

impl Confirmation {
    fn holds(&self, now: Instant, term: u64, is_leading: bool) -> bool {
        now < self.at + LIFETIME && term == self.term && is_leading == self.report.is_none()
    }
}

/// Prepares a routine read, and returns whether this manager answers it without more ado.
pub(super) async fn prepare(leaders: &Leaders, request: &mut Request) -> bool {
    let path = request.uri().path();
    let is_known = is_read(path) || [LIST_USERS, LIST_NODES, GET_OBSERVATIONS].contains(&path);
    if request.extensions().get::<Routine>().is_none() || !is_known {
        return false;
    }
    let needs_leader = path == GET_OBSERVATIONS;
    let Some(Confirmation { report, .. }) = recent(leaders).await else { return false };
    match report {
        None => true,
        Some(_) if needs_leader => {
            request.headers_mut().insert(CONFIRMED, HeaderValue::from_static("1"));
            false
        }
        Some(report) => {
            request.extensions_mut().insert(report);
            true
        }
    }
}

async fn recent(leaders: &Leaders) -> Option<Confirmation> {
    let mut latest = leaders.confirmations.0.lock().await;
    let at = Instant::now();
    let term = leaders.term()?;
    let is_leading = leaders.is_leading();
    if latest.as_ref().is_none_or(|it| !it.holds(at, term, is_leading)) {
        *latest = if is_leading {
            leaders.is_confirmed_leader().await.then_some(Confirmation { at, term, report: None })
        } else {
            ask_leader(leaders).await.map(|report| Confirmation { at, term, report: Some(report) })
        };
    }
    latest.clone()
}

/// Catches up with the leader, which also confirms it, and gets its report.
async fn ask_leader(leaders: &Leaders) -> Option<MemberReport> {
    if !leaders.caught_up().await {
        return None;
    }
    let Ok(Leader::Other(other)) = leaders.find(leaders.wait_from_now(false), None).await else {
        return None;
    };
    let all = ListNodesRequest { filters: None, without_certificates: true };
    let mut request = tonic::Request::new(all);
    for header in [CONFIRMED, ONLY_MEMBERS] {
        request.metadata_mut().insert(header, MetadataValue::from_static("1"));
    }
    let mut client = ControlClient::new(leaders.channel(&other).ok()?);
    let answer = timeout(leaders.limit(REPORT_MAX), client.list_nodes(request)).await;
    Some(answer.ok()?.ok()?.into_inner().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_ends_with_its_time_its_term_or_the_leadership() {
        let at = Instant::now();
        for (has_led, seconds, term, is_leading, expect) in [
            (true, 1, 7, true, true),
            (false, 1, 7, false, true),
            (true, 2, 7, true, false),
            (false, 1, 8, false, false),
            (true, 1, 7, false, false),
        ] {
            let report = (!has_led).then(MemberReport::default);
            let now = at + Duration::from_secs(seconds);
            let holds = Confirmation { at, term: 7, report }.holds(now, term, is_leading);
            assert_eq!(holds, expect, "{has_led} {seconds} {term} {is_leading}");
        }
    }
}

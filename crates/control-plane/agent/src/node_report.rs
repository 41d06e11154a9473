//! Sends the leader the node's report: at the start of a session, when the report or the clock changes, and on request.

mod taken_ports;

use std::time::{Duration, Instant, SystemTime};

use swarm_proto::Channel;
use swarm_proto::reports::reports_client::ReportsClient;
use swarm_proto::reports::{FollowRoundsRequest, NodeReport, ReportRequest, TakenPorts};
use swarm_proto::timestamp::unix_ms;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Code;
use tracing::debug;

use crate::worker::Worker;

const INTERVAL: Duration = Duration::from_secs(2);
/// However often the leader asks, the node rests this long between two looks.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Clocks drift apart without a step, so an unchanged report is repeated after this time.
const REPEAT_AFTER: Duration = Duration::from_mins(30);
/// A larger step of the clock is a change. A call that takes longer has carried an outdated time, and is repeated.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(10);

/// The last round of which the node has heard.
#[derive(Clone, Default)]
struct Answer {
    round: u64,
    taken_ports: Option<TakenPorts>,
}

struct Reading {
    report: NodeReport,
    at: Instant,
    clock: SystemTime,
    round: u64,
}

impl Reading {
    fn is_news_after(&self, sent: &Self) -> bool {
        let age = self.at - sent.at;
        let step =
            self.clock.duration_since(sent.clock + age).unwrap_or_else(|back| back.duration());
        self.report != sent.report
            || self.round != sent.round
            || age >= REPEAT_AFTER
            || step > CLOCK_ERROR_MAX
    }
}

/// Reports for the length of a session. A failure is no reason to end the session.
pub(crate) async fn keep_current(
    worker: &Worker,
    backup_error: &watch::Receiver<String>,
    channel: Channel,
    session_id: &str,
) -> ! {
    let client = ReportsClient::new(channel);
    let (round, rounds) = watch::channel(Answer::default());
    tokio::select! {
        never = follow_rounds(client.clone(), session_id, &round) => never,
        never = send_reports(worker, backup_error, client, session_id, rounds) => never,
    }
}

/// Passes on the leader's requests for a new report.
async fn follow_rounds(
    mut client: ReportsClient<Channel>,
    session_id: &str,
    round: &watch::Sender<Answer>,
) -> ! {
    loop {
        match client.follow_rounds(FollowRoundsRequest { session_id: session_id.to_owned() }).await
        {
            Ok(response) => {
                let mut rounds = response.into_inner();
                while let Ok(Some(next)) = rounds.message().await {
                    if next.number != round.borrow().round {
                        let taken_ports = taken_ports::among(next.ports).await;
                        round.send_replace(Answer { round: next.number, taken_ports });
                    }
                }
            }
            // The manager is a stock engine.
            Err(status) if status.code() == Code::Unimplemented => {
                std::future::pending::<!>().await;
            }
            Err(status) => debug!(%status, "failed to follow the leader's requests for reports"),
        }
        sleep(INTERVAL).await;
    }
}

async fn send_reports(
    worker: &Worker,
    backup_error: &watch::Receiver<String>,
    mut client: ReportsClient<Channel>,
    session_id: &str,
    mut rounds: watch::Receiver<Answer>,
) -> ! {
    let mut sent: Option<Reading> = None;
    loop {
        let Answer { round, taken_ports } = rounds.borrow_and_update().clone();
        let mut report = worker.observe().await;
        report.backup_error.clone_from(&backup_error.borrow());
        let reading = Reading { report, at: Instant::now(), clock: SystemTime::now(), round };
        if sent.as_ref().is_none_or(|sent| reading.is_news_after(sent)) {
            let request = ReportRequest {
                session_id: session_id.to_owned(),
                report: Some(reading.report.clone()),
                clock_ms: unix_ms(reading.clock),
                round,
                taken_ports,
            };
            sent = match timeout(CLOCK_ERROR_MAX, client.report(request)).await {
                Ok(Ok(_)) => Some(reading),
                // The manager is a stock engine.
                Ok(Err(status)) if status.code() == Code::Unimplemented => {
                    std::future::pending::<!>().await;
                }
                failure => {
                    debug!(?failure, "failed to send the node's report");
                    None
                }
            };
        }
        sleep(PAUSE_MIN).await;
        let _ = timeout(INTERVAL.saturating_sub(PAUSE_MIN), rounds.changed()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_node_reports_only_a_step_of_its_clock_and_twice_an_hour() {
        let start = Instant::now();
        let reading = |passed, clock| Reading {
            report: NodeReport::default(),
            at: start + Duration::from_secs(passed),
            clock: SystemTime::UNIX_EPOCH + Duration::from_secs(clock),
            round: 0,
        };
        for (passed, clock, is_news) in
            [(1700, 1701, false), (1800, 1800, true), (60, 0, true), (60, 120, true)]
        {
            assert_eq!(
                reading(passed, clock).is_news_after(&reading(0, 0)),
                is_news,
                "{passed} {clock}"
            );
        }
        assert!(Reading { round: 1, ..reading(1, 1) }.is_news_after(&reading(0, 0)));
    }
}

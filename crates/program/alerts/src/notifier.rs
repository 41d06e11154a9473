//! Tells the receivers of each report's news, and stores what they have accepted.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use swarm_proto::Channel;
use swarm_proto::alerts::alerts_client::AlertsClient;
use swarm_proto::alerts::receiver::Format;
use swarm_proto::alerts::{Ledger, Receiver, RecordRequest};
use swarm_status::{Kind, Report};
use tracing::{debug, warn};

use crate::delivery::{self, DeliveryError};
use crate::format::{self, Body, Origin};
use crate::news::News;
use crate::own_ledgers::OwnLedgers;
use crate::tracker::Tracker;

/// A minute, which is four intervals between reports with some slack.
const HEARTBEAT: Duration = Duration::from_secs(55);
/// The longest pause before a receiver that does not answer is called again.
const PAUSE_MAX: Duration = Duration::from_mins(5);
const RECORD_MAX: Duration = Duration::from_secs(4);

/// One manager's part in the alerts.
pub struct Notifier {
    swarm: Tracker,
    /// Has only the finding `unavailable`, which each manager sends for itself.
    own: Tracker,
    own_ledgers: OwnLedgers,
    /// By the ID of the receiver.
    memories: HashMap<String, Memory>,
}

/// A report with what is needed to send it.
pub struct Round {
    /// When the manager began to examine the swarm.
    pub at: Instant,
    /// What the manager has found.
    pub report: Report,
    /// The receivers in the manager's own store.
    pub receivers: Vec<Receiver>,
    /// The manager.
    pub origin: Origin,
    /// The way to the leader, if this manager speaks for the swarm.
    pub leader: Option<Channel>,
}

#[derive(Default)]
struct Memory {
    /// What the receiver has been told, while the store lacks that, as it does on a full disk.
    unrecorded: Option<Ledger>,
    /// Since when the receiver has not answered in time. It may have shown each of those messages.
    silent_since: Option<Instant>,
    retry_at: Option<Instant>,
    heartbeat_at: Option<Instant>,
}

/// `None` if there was nothing to send.
type Outcome = Option<Result<(), DeliveryError>>;

impl Notifier {
    /// Continues with the alerts that this manager has sent for itself, which are in this file.
    pub async fn open(path: PathBuf) -> Self {
        let own_ledgers = OwnLedgers::load(path).await;
        Self {
            swarm: Tracker::default(),
            own: Tracker::default(),
            own_ledgers,
            memories: HashMap::new(),
        }
    }

    /// Takes the next report, and returns when each receiver has answered or had its time.
    pub async fn notify(&mut self, round: &Round) {
        let Report { findings, summary, is_provisional, .. } = &round.report;
        let unavailable: Vec<_> =
            findings.iter().filter(|it| it.kind == Kind::Unavailable).cloned().collect();
        self.own.observe(round.at, &unavailable, false);
        match summary {
            Some(_) => self.swarm.observe(round.at, findings, *is_provisional),
            // Nothing is known of the other findings, and the first reports after the outage will lack some.
            None => self.swarm.suspend(),
        }
        self.swarm.unchecked = round.report.unchecked_kinds;
        let mut memories = std::mem::take(&mut self.memories);
        let for_swarm = round
            .receivers
            .iter()
            .map(|it| self.serve(round, it, memories.remove(&it.id).unwrap_or_default()));
        let for_itself = round.receivers.iter().map(|it| self.speak_for_itself(round, it));
        let (memories, ledgers) = tokio::join!(join_all(for_swarm), join_all(for_itself));
        self.memories = memories.into_iter().collect();
        self.own_ledgers.replace(ledgers.into_iter().collect());
    }

    async fn speak_for_itself(&self, round: &Round, receiver: &Receiver) -> (String, Ledger) {
        let mut ledger = self.own_ledgers.get(receiver);
        tell(&self.own, round, receiver, &mut ledger).await;
        (receiver.id.clone(), ledger)
    }

    async fn serve(
        &self,
        round: &Round,
        receiver: &Receiver,
        mut memory: Memory,
    ) -> (String, Memory) {
        // A test that has succeeded ends the pause.
        let pauses = !receiver.error.is_empty() && memory.retry_at.is_some_and(|at| round.at < at);
        match &round.leader {
            _ if round.report.summary.is_none() || pauses => {}
            Some(leader) => {
                self.speak_for_swarm(round, leader.clone(), receiver, &mut memory).await
            }
            None => memory = Memory::default(),
        }
        (receiver.id.clone(), memory)
    }

    async fn speak_for_swarm(
        &self,
        round: &Round,
        leader: Channel,
        receiver: &Receiver,
        memory: &mut Memory,
    ) {
        let stored = receiver.ledger.clone().unwrap_or_default();
        let mut ledger = memory.unrecorded.take().unwrap_or_else(|| stored.clone());
        let outcome = match receiver.format() {
            Format::Heartbeat => beat(round.at, receiver, &mut memory.heartbeat_at).await,
            _ => tell(&self.swarm, round, receiver, &mut ledger).await,
        };
        let is_silent = matches!(outcome, Some(Err(DeliveryError::Timeout)));
        memory.silent_since = memory.silent_since.or(Some(round.at)).filter(|_| is_silent);
        memory.retry_at =
            memory.silent_since.map(|since| round.at + ((round.at - since) / 2).min(PAUSE_MAX));
        let error = match outcome {
            None => receiver.error.clone(),
            Some(Ok(())) => String::new(),
            Some(Err(error)) => error.to_string(),
        };
        if ledger == stored && error == receiver.error {
            return;
        }
        let request =
            RecordRequest { id: receiver.id.clone(), ledger: Some(ledger.clone()), error };
        let recorded =
            tokio::time::timeout(RECORD_MAX, AlertsClient::new(leader).record(request)).await;
        if !matches!(recorded, Ok(Ok(_))) {
            debug!(receiver = receiver.name, ?recorded, "failed to store which alerts were sent");
            memory.unrecorded = Some(ledger);
        }
    }
}

async fn tell(
    tracker: &Tracker,
    round: &Round,
    receiver: &Receiver,
    ledger: &mut Ledger,
) -> Outcome {
    let now = SystemTime::now();
    let news =
        News::of(tracker, ledger, now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
    let body = format::news(receiver.format(), &round.origin, &news, now)?;
    Some(send(receiver, body).await.map(|()| *ledger = news.ledger))
}

async fn beat(now: Instant, receiver: &Receiver, last: &mut Option<Instant>) -> Outcome {
    if last.is_some_and(|at| now < at + HEARTBEAT) {
        return None;
    }
    Some(send(receiver, Body::None).await.map(|()| *last = Some(now)))
}

async fn send(receiver: &Receiver, body: Body) -> Result<(), DeliveryError> {
    delivery::send(receiver, body).await.inspect_err(|error| {
        if error.to_string() != receiver.error {
            warn!(receiver = receiver.name, %error, "failed to send an alert");
        }
    })
}

//! Checks the engines, the replicas and the store, to tell lost engines from a failure of the manager's own link.

use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::net::TcpStream;

use super::copies::Reach;
use super::link::{Link, Sight, is_doubtful};
use crate::cluster::Cluster;
use crate::engine::{Engine, is_to_itself};

/// A store that accepts no connection within this time is unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a replica's question counts as proof of the link: longer than the pause between two questions, but so short
/// that the last one before a failure does not end the doubt.
const WITNESS_TIME: Duration = Duration::from_secs(3);

impl Cluster {
    /// Notes that a replica on another machine reaches this manager, but not one of the engines.
    pub(crate) fn note_witness(&self) {
        self.state.lock().witnessed_at = Some(Instant::now());
    }

    pub(super) fn has_witness(&self, now: Instant) -> bool {
        self.state.lock().witnessed_at.is_some_and(|at| now < at + WITNESS_TIME)
    }
}

/// The manager's view of its own link.
#[derive(Debug)]
pub(super) struct Outlook {
    link: Link,
    /// The hosts of the manager's store, if it has one.
    store: Vec<String>,
}

impl Outlook {
    pub(super) fn new(store: Vec<String>) -> Self {
        Self { link: Link::default(), store }
    }

    /// Updates the view from the current state of the engines and the store.
    pub(super) async fn look(&mut self, cluster: &Cluster) {
        let sights: Vec<Sight> =
            cluster.engines().iter().filter_map(|engine| sight(engine)).collect();
        let peer_answers = is_doubtful(Instant::now(), &sights)
            && (cluster.has_witness(Instant::now()) || answers_elsewhere(&self.store).await);
        self.link.look(Instant::now(), &sights, peer_answers);
    }

    /// Whether the engine answers, or its containers count as lost.
    pub(super) fn reach(&self, engine: &Engine) -> Reach {
        match sight(engine) {
            Some(Sight::Answers { .. } | Sight::Misses) => Reach::Answers,
            Some(sight) if self.link.allows(Instant::now(), sight) => Reach::Lost,
            _ => Reach::Doubtful,
        }
    }
}

/// The state of an engine; none if it was never reached.
fn sight(engine: &Engine) -> Option<Sight> {
    let picture = engine.picture();
    let is_beside = engine.target().is_beside();
    match picture.lost_since {
        Some(since) if is_beside || engine.target().refuses() => {
            Some(Sight::Down { since, is_beside })
        }
        Some(since) => Some(Sight::Lost { since }),
        None if !engine.is_healthy() => None,
        None if picture.failures > 0 => Some(Sight::Misses),
        None => Some(Sight::Answers { is_beside }),
    }
}

/// Whether one of these hosts accepts a connection and is on another machine.
async fn answers_elsewhere(hosts: &[String]) -> bool {
    let connect = |host: &String| {
        let host = host.clone();
        async move {
            let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(host)).await;
            connected.ok().and_then(Result::ok).is_some_and(|stream| !is_to_itself(&stream))
        }
    };
    let asked: FuturesUnordered<_> = hosts.iter().map(connect).collect();
    asked.any(|answers| async move { answers }).await
}

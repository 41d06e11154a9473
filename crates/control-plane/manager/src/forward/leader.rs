//! Finds the leader and connects to it, and explains to users why there is none.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use parking_lot::Mutex;
use swarm_ca::NodeCertificate;
use swarm_proto::Channel;
use swarm_proto::Phrase;
use swarm_proto::v1::Node;
use swarm_raft::{RaftError, Status as RaftStatus};
use tokio::sync::watch;
use tonic::Status;

use super::routine::Confirmations;
use crate::group::{Group, health, member_to};

/// SwarmKit's message, which Docker's users search for.
const NO_LEADER: &str = "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.";
// The limits are those of a local swarm, see `Leaders::limit`.
/// How long a call waits for a leader. An election takes less, and the caller gets its answer within a second.
const LEADER_WAIT_MAX: Duration = Duration::from_millis(800);
/// How much longer a call may wait while a majority of the managers answers. Their election will succeed, but may take
/// several rounds or meet a slow disk.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long to wait for an election before probing the other managers.
const PROBE_AFTER: Duration = Duration::from_millis(300);
/// A manager that does not answer within this time is listed as unreachable.
const PROBE_MAX: Duration = Duration::from_millis(500);
/// How long a leader may still answer a running call after it has lost leadership, even if there is a new leader.
const LAST_ANSWER_MAX: Duration = Duration::from_millis(150);
/// Like [`PROBE_MAX`], for a call that has already waited until its leader lost leadership, which may take as long as
/// an election.
const LAST_PROBE_MAX: Duration = Duration::from_millis(300);
/// The state of a call that got no answer.
const UNKNOWN_OUTCOME: &str = "the request was under way: it may have been carried out, or not";
/// If this manager needs longer to catch up, the leader answers instead.
const CATCH_UP_MAX: Duration = Duration::from_millis(300);
/// For this long, unreachable managers are not probed again, and calls do not wait for them.
const PROBE_RESULT_MAX: Duration = Duration::from_secs(2);

/// The leader.
pub(super) enum Leader {
    /// This manager.
    Own,
    /// Another one.
    Other(Other),
}

/// Another manager that is the leader.
pub(super) struct Other {
    pub(super) raft_id: u64,
    pub(super) addr: String,
    /// This manager's status when it looked for the leader, and so before the call.
    seen: Box<RaftStatus>,
}

/// How long a call waits for a leader.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    deadline: Instant,
    /// Whether it waits beyond the deadline for an election that can succeed.
    outlasts_elections: bool,
}

/// A connection to a leader.
struct Connection {
    addr: String,
    /// The certificate that the connection was made with. The leader uses it for as long as the connection exists.
    certificate: Arc<NodeCertificate>,
    channel: Channel,
}

/// Finds the leader and keeps a connection to it.
pub(crate) struct Leaders {
    group: Group,
    pub(crate) own_addr: String,
    /// The connection to the last known leader.
    connection: Mutex<Option<Connection>>,
    /// When no leader was found, and which managers were unreachable then.
    probe_result: Mutex<Option<(Instant, Vec<String>)>>,
    pub(super) confirmations: Confirmations,
}

impl Leaders {
    pub(crate) fn new(group: Group, own_addr: String) -> Self {
        Self {
            group,
            own_addr,
            connection: Mutex::default(),
            probe_result: Mutex::default(),
            confirmations: Confirmations::default(),
        }
    }

    /// The time limit that replaces that of a local swarm.
    pub(super) fn limit(&self, local: Duration) -> Duration {
        self.group.patience().limit(local)
    }

    /// A wait for a leader that begins now.
    pub(super) fn wait_from_now(&self, outlasts_elections: bool) -> Wait {
        Wait { deadline: Instant::now() + self.limit(LEADER_WAIT_MAX), outlasts_elections }
    }

    pub(super) fn is_leading(&self) -> bool {
        self.group.is_leading()
    }

    pub(super) fn term(&self) -> Option<u64> {
        self.group.node().map(|node| node.watch().borrow().term)
    }

    pub(super) fn knows_cluster(&self) -> bool {
        self.group.store.view().cluster().is_some()
    }

    /// Whether this manager has applied everything that the leader had committed at the time of the call.
    pub(crate) async fn caught_up(&self) -> bool {
        let Some(node) = self.group.node().filter(|node| node.status().leader.is_some()) else {
            return false;
        };
        matches!(
            tokio::time::timeout(self.limit(CATCH_UP_MAX), node.read_index()).await,
            Ok(Ok(Ok(_)))
        )
    }

    /// Whether a majority confirms that this manager is the leader. Waits for the confirmation or for the loss of
    /// leadership.
    pub(super) async fn is_confirmed_leader(&self) -> bool {
        let Some(node) = self.group.node() else { return false };
        let mut status = node.watch();
        let confirmed = async {
            loop {
                match node.read_index().await {
                    Ok(Ok(_)) => return true,
                    // The read has ended with its term. The status shows whether this manager leads again.
                    Ok(Err(RaftError::NotLeader { .. })) => {}
                    _ => return false,
                }
            }
        };
        tokio::select! {
            biased;
            _ = status.wait_for(|now| !now.serving) => false,
            is_confirmed = confirmed => is_confirmed,
        }
    }

    /// Returns the leader. Waits for one if necessary, and ignores `lost`, which does not answer.
    ///
    /// # Errors
    /// The error for the user.
    pub(super) async fn find(&self, wait: Wait, lost: Option<u64>) -> Result<Leader, Status> {
        let Some(node) = self.group.node() else {
            return Err(Status::unavailable("this manager has not joined the others yet"));
        };
        let mut status = node.watch();
        let found = self.wait(&mut status, lost);
        let silent = async {
            // A command may make several calls, but should still finish within a second.
            if let Some(silent) = self.probe_result() {
                return silent;
            }
            tokio::time::sleep(PROBE_AFTER).await;
            let silent = self.silent(self.limit(PROBE_MAX)).await;
            tokio::time::sleep_until(wait.deadline.into()).await;
            if wait.outlasts_elections && self.is_electing(&silent) {
                tokio::time::sleep(self.limit(ELECTION_WAIT_MAX)).await;
            }
            self.remember(&silent, wait.outlasts_elections);
            silent
        };
        tokio::select! {
            biased;
            leader = found => leader,
            silent = silent => Err(no_leader(&silent)),
        }
    }

    /// Whether there is no leader, while enough managers answer to elect one.
    fn is_electing(&self, silent: &[String]) -> bool {
        self.group.is_leaderless() && silent.len() * 2 < self.group.members.list().len()
    }

    /// Lets the next calls fail at once, unless they would wait longer than this one has.
    fn remember(&self, silent: &[String], has_outlasted_election: bool) {
        if has_outlasted_election || !self.is_electing(silent) {
            *self.probe_result.lock() = Some((Instant::now(), silent.to_vec()));
        }
    }

    pub(super) fn has_successor(&self, former: &Other) -> bool {
        let leader = self.group.node().and_then(|node| node.status().leader);
        leader.is_some_and(|leader| leader != former.raft_id)
    }

    pub(super) async fn is_cut_off(&self, former: &Other) -> bool {
        self.group.is_cut_off(former.raft_id).await
    }

    /// Whether the log proves that a former leader has carried out no call since it was found.
    pub(super) async fn has_changed_nothing(&self, former: &Other) -> bool {
        let Some(mut status) = self.group.node().map(swarm_raft::RaftNode::watch) else {
            return false;
        };
        // The first entry of the next leader settles which entries of the former one count.
        let settled = status.wait_for(|now| now.boundary.term() > former.seen.term);
        let settled = tokio::time::timeout(self.limit(ELECTION_WAIT_MAX), settled).await;
        matches!(settled, Ok(Ok(now)) if now.is_unchanged_since(&former.seen))
    }

    fn probe_result(&self) -> Option<Vec<String>> {
        let probe_result = self.probe_result.lock();
        let (at, silent) = probe_result.as_ref()?;
        (at.elapsed() < PROBE_RESULT_MAX).then(|| silent.clone())
    }

    async fn wait(
        &self,
        status: &mut watch::Receiver<RaftStatus>,
        lost: Option<u64>,
    ) -> Result<Leader, Status> {
        loop {
            let now = status.borrow_and_update().clone();
            if now.serving {
                return Ok(Leader::Own);
            }
            if let Some(raft_id) = now.leader.filter(|id| *id != now.id && Some(*id) != lost)
                && let Some(addr) = self.group.transport.address(raft_id)
            {
                return Ok(Leader::Other(Other { raft_id, addr, seen: Box::new(now) }));
            }
            // The same leader may return after a partition. TCP would then wait for many seconds on the old connection.
            self.connection.lock().take();
            if now.stopped || status.changed().await.is_err() {
                return Err(Status::unavailable("this manager is stopping"));
            }
        }
    }

    /// The managers that do not answer or can't take part, by the names that users know.
    async fn silent(&self, probe_max: Duration) -> Vec<String> {
        let RaftStatus { id: own, is_incomplete, .. } =
            self.group.node().map_or_default(swarm_raft::RaftNode::status);
        let tables = self.group.store.view();
        let asked = self.group.members.list().into_iter().map(|member| {
            let node = tables.get::<Node>(&member.node_id).cloned();
            async move {
                let addr = self.group.transport.address(member.raft_id).unwrap_or(member.addr);
                let description = node.as_ref().and_then(|node| node.description.as_ref());
                let name = description.map_or(member.node_id.as_str(), |d| d.hostname.as_str());
                if self.group.is_stuck(member.raft_id) {
                    return Some(format!("{name} ({addr}, {})", Phrase::StuckDisk));
                }
                if member.raft_id == own && is_incomplete {
                    return Some(format!("{name} ({addr}, its log is incomplete)"));
                }
                let answers = member.raft_id == own
                    || health::answers(&self.group.materials, &addr, probe_max).await;
                (!answers).then(|| format!("{name} ({addr})"))
            }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Completes some time after the leader has lost leadership during a call. Returns the error for a call that got no
    /// answer by then.
    pub(super) async fn error_after_leader_loss(
        &self,
        raft_id: u64,
        outlasts_elections: bool,
    ) -> Status {
        self.lost_leadership(raft_id).await;
        let lost_at = Instant::now();
        let succeeded = async {
            tokio::time::sleep(self.limit(LAST_ANSWER_MAX)).await;
            match self.group.node().map(swarm_raft::RaftNode::watch) {
                Some(mut status) => drop(status.wait_for(|now| now.leader.is_some()).await),
                None => std::future::pending().await,
            }
        };
        // Probes the other managers at the same time, because the call has already waited long.
        let silent = async {
            let probe_max = self.limit(LAST_PROBE_MAX);
            let silent = self.silent(probe_max).await;
            tokio::time::sleep_until((lost_at + probe_max).into()).await;
            if outlasts_elections && self.is_electing(&silent) {
                tokio::time::sleep(self.limit(ELECTION_WAIT_MAX)).await;
            }
            self.remember(&silent, outlasts_elections);
            silent
        };
        tokio::select! {
            () = succeeded => Status::unavailable(format!("the leader changed while {UNKNOWN_OUTCOME}")),
            silent = silent => lost(&silent),
        }
    }

    /// Completes once another manager is the leader, or none.
    pub(super) fn lost_leadership(&self, raft_id: u64) -> impl Future<Output = ()> + Send + use<> {
        let status = self.group.node().map(swarm_raft::RaftNode::watch);
        async move {
            if let Some(mut status) = status {
                // A closed channel means that this member has stopped, which also ends its calls.
                let _ = status.wait_for(|now| now.leader != Some(raft_id)).await;
            }
        }
    }

    pub(super) fn channel(&self, leader: &Other) -> Result<Channel, Status> {
        let mut connection = self.connection.lock();
        let certificate = self.group.materials.certificate();
        if let Some(known) = &*connection
            && known.addr == leader.addr
            && Arc::ptr_eq(&known.certificate, &certificate)
        {
            return Ok(known.channel.clone());
        }
        let node_id = self.group.transport.node_id(leader.raft_id);
        let credentials = member_to(self.group.materials.clone(), node_id);
        let channel = swarm_transport::connect(&leader.addr, credentials)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let addr = leader.addr.clone();
        *connection = Some(Connection { addr, certificate, channel: channel.clone() });
        Ok(channel)
    }

    /// Closes the connection, so that the next call opens a new one.
    pub(super) fn disconnect(&self, addr: &str) {
        let mut connection = self.connection.lock();
        connection.take_if(|known| known.addr == addr);
    }
}

fn no_leader(silent: &[String]) -> Status {
    match silent {
        [] => Status::unknown(NO_LEADER),
        silent => Status::unknown(format!(
            "{NO_LEADER} Managers that cannot be reached: {}.",
            silent.join(", ")
        )),
    }
}

/// The error for a request that was already sent.
fn lost(silent: &[String]) -> Status {
    let status = no_leader(silent);
    let said = format!("{} The leader was lost while {UNKNOWN_OUTCOME}.", status.message());
    Status::new(status.code(), said)
}

/// The error for a call whose connection to the leader at `addr` has failed.
pub(super) fn disconnected(addr: &str, error: &(dyn Error + 'static)) -> Status {
    let said = format!("the leader at {addr} cannot be reached: {}", root_cause(error));
    if is_unsent(error) {
        Status::unavailable(said)
    } else {
        Status::unavailable(format!("{said} while {UNKNOWN_OUTCOME}"))
    }
}

/// Whether the error means that no connection was established, so that nothing was sent.
pub(super) fn is_unsent(error: &(dyn Error + 'static)) -> bool {
    causes(error).filter_map(|cause| cause.downcast_ref::<io::Error>()).any(|cause| {
        matches!(
            cause.kind(),
            io::ErrorKind::ConnectionRefused
                | io::ErrorKind::HostUnreachable
                | io::ErrorKind::NetworkUnreachable
                | io::ErrorKind::TimedOut
        )
    })
}

/// The message of the root cause.
fn root_cause(error: &(dyn Error + 'static)) -> String {
    let first = causes(error).last().unwrap_or(error);
    match first.downcast_ref::<io::Error>() {
        // The library's message is meant for programmers.
        Some(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            "the connection was closed".to_owned()
        }
        _ => first.to_string(),
    }
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

#[cfg(test)]
mod tests {
    use swarm_proto::channel::ChannelError;

    use super::*;

    #[test]
    fn recognizes_calls_that_were_not_sent() {
        for (kind, expect) in [
            (io::ErrorKind::ConnectionRefused, true),
            (io::ErrorKind::TimedOut, true),
            (io::ErrorKind::ConnectionReset, false),
            (io::ErrorKind::BrokenPipe, false),
        ] {
            let error = ChannelError::new(io::Error::from(kind));
            assert_eq!(is_unsent(&error), expect, "{kind}");
            let status = disconnected("10.0.0.2:2377", &error);
            assert_eq!(status.message().ends_with(UNKNOWN_OUTCOME), !expect, "{status}");
        }
    }

    #[test]
    fn lists_unreachable_managers() {
        assert_eq!(no_leader(&[]).message(), NO_LEADER);
        let named = no_leader(&["node2 (10.0.0.2:2377)".to_owned()]);
        assert!(named.message().starts_with(NO_LEADER));
        assert!(named.message().ends_with("cannot be reached: node2 (10.0.0.2:2377)."));
    }

    #[test]
    fn a_request_whose_leader_was_lost_may_have_succeeded() {
        let lost = lost(&["node2 (10.0.0.2:2377)".to_owned()]);
        assert_eq!(lost.code(), no_leader(&[]).code());
        assert!(lost.message().starts_with(NO_LEADER), "{lost}");
        assert!(lost.message().contains("(10.0.0.2:2377). The leader was lost"), "{lost}");
        assert!(lost.message().ends_with("it may have been carried out, or not."), "{lost}");
    }
}

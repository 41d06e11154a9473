//! The agent's outer loop. It runs one session after another, each with the first manager that answers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use swarm_base::Backoff;
use swarm_heartbeat::Sender;
use swarm_proto::absences::Announcement;
use tokio::sync::watch;
use tonic::Code;
use tracing::{info, warn};

use crate::announcer::Announcer;
use crate::config::AgentConfig;
use crate::connector::Connection;
use crate::failure_detector::{PERIOD_MAX, PERIOD_USUAL};
use crate::last_error::{LastError, NODE_REMOVED};
use crate::leader_query::is_from_leader;
use crate::patience::Patience;
use crate::reporter::Reporter;
use crate::search;
use crate::search_order::{PAUSE_FIRST, PAUSE_MAX};
use crate::session::{End, Session};
use crate::worker::Worker;

/// How long a node that leaves waits for the removal of its tasks. A container that is stuck is removed later.
const LEAVE_MAX: Duration = Duration::from_secs(20);

/// A running agent.
pub struct Agent {
    config: AgentConfig,
    worker: Arc<Worker>,
    reporter: Arc<Reporter>,
    last_error: LastError,
    announcer: Announcer,
    /// None if the system could not create the thread. The agent then uses only gRPC heartbeats.
    heartbeat_sender: Option<Sender>,
}

impl Agent {
    /// Resumes the tasks from before a restart, whether or not a manager can be reached.
    ///
    /// # Errors
    /// If the task records or the leases cannot be read.
    pub async fn open(config: AgentConfig) -> io::Result<Self> {
        config.executor.join();
        if let Some(leases) = config.executor.leases() {
            leases.open().await?;
        }
        let reporter = Arc::new(Reporter::new(config.executor.mixed_overlays().cloned()));
        let worker =
            Worker::open(&config.directory, config.executor.clone(), reporter.clone()).await?;
        let heartbeat_sender = Sender::start(&config.node_id);
        let heartbeat_sender =
            heartbeat_sender.inspect_err(|error| warn!(%error, "no datagram heartbeats"));
        let last_error = LastError::default();
        Ok(Self {
            config,
            worker: Arc::new(worker),
            reporter,
            last_error,
            announcer: Announcer::default(),
            heartbeat_sender: heartbeat_sender.ok(),
        })
    }

    /// Why there is no session, for users; empty while there is one.
    pub fn last_error(&self) -> watch::Receiver<String> {
        self.last_error.watch()
    }

    /// Takes the tasks out of names and virtual IPs, and stops managing them, since the machine shuts down. Their ends
    /// are not reported: the managers treat them like those of a lost node.
    pub async fn begin_shutdown(&self) {
        self.release_leases().await;
        self.announcer.announce(Announcement::MachineShutsDown, self.last_error()).await;
        self.worker.halt().await;
    }

    /// Like [`Agent::begin_shutdown`], but the node keeps its tasks, which another daemon is going to start again.
    pub async fn begin_takeover(&self) {
        self.release_leases().await;
        self.worker.halt().await;
    }

    /// Tells the managers that the daemon ends, either after [`Agent::begin_shutdown`] or with its containers running.
    pub async fn announce_end(&self) {
        let announcement = if self.announcer.is_shutting_down() {
            if let Some(leases) = self.config.executor.leases() {
                leases.flush(&*self.config.connector).await;
            }
            Announcement::TasksStopped
        } else {
            self.release_leases().await;
            Announcement::DaemonRestarts
        };
        self.announcer.announce(announcement, self.last_error()).await;
    }

    /// Removes all tasks, since the node leaves its swarm. No session may be running.
    pub async fn leave(&self) {
        // Otherwise a container would ask for its address again when its attachment is removed.
        self.config.executor.detach().await;
        if tokio::time::timeout(LEAVE_MAX, self.worker.leave()).await.is_err() {
            warn!("some tasks are stuck; their containers are removed as soon as possible");
        }
    }

    /// Runs sessions until the node has announced its end. Dropping the future ends the session but leaves the containers running.
    pub async fn run(&self) {
        tokio::select! {
            () = self.run_sessions() => {}
            () = self.watch_removal() => {}
            () = self.run_leases() => {}
        }
    }

    async fn run_leases(&self) {
        let Some(leases) = self.config.executor.leases() else {
            return std::future::pending().await;
        };
        match Box::pin(leases.run(&*self.config.connector)).await {}
    }

    async fn release_leases(&self) {
        if let Some(leases) = self.config.executor.leases() {
            leases.release(&*self.config.connector).await;
        }
    }

    /// A removed node keeps its containers, but must not tell the other nodes of them any more.
    async fn watch_removal(&self) {
        let mut errors = self.last_error();
        while errors.changed().await.is_ok() {
            let is_removed = *errors.borrow_and_update() == NODE_REMOVED;
            if let Some(overlays) = self.config.executor.mixed_overlays().filter(|_| is_removed) {
                overlays.leave_gossip().await;
            }
        }
    }

    async fn run_sessions(&self) {
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
        // The ID outlives its session. With the ID, the node can resume the session, and shows that it is not a clone.
        let mut session_id = String::new();
        let mut patience = Patience::new();
        while !self.announcer.is_final() {
            let connector = &*self.config.connector;
            let connection = search::find(connector, &session_id, &self.last_error).await;
            let delay = match self.session(connection, &mut session_id, &mut patience).await {
                Some(period) => {
                    backoff.reset();
                    reconnect_window(period).mul_f64(rand::random())
                }
                None => {
                    // The search succeeds at once if the leader answers, even a leader that then refuses the node.
                    // Without a growing pause, the node would register in a tight loop.
                    backoff.grow();
                    backoff.delay().mul_f64(rand::random_range(0.5..=1.0))
                }
            };
            tokio::time::sleep(delay).await;
        }
    }

    /// Runs one session to its end. Returns the period of its heartbeats, or None if the session was not established.
    async fn session(
        &self,
        connection: Connection,
        session_id: &mut String,
        patience: &mut Patience,
    ) -> Option<Duration> {
        let address = connection.address;
        let session = Session {
            address: &address,
            heartbeat_sender: self.heartbeat_sender.as_ref(),
            config: &self.config,
            worker: &self.worker,
            reporter: &self.reporter,
            last_error: &self.last_error,
            announcer: &self.announcer,
            channel: connection.channel,
            patience: *patience,
        };
        let End { period, status, next_manager } = session.run(session_id).await;
        self.announcer.session_ended();
        let was_established = period.is_some();
        // An established session also ends with this code when its manager is lost. Only a registration that timed out
        // calls for longer limits.
        patience.record(!was_established && status.code() == Code::DeadlineExceeded);
        info!(manager.addr = address, error = %status, was_established, "session with a manager ended");
        // The end of an established session is not recorded as an error. An error would make a pending announcement
        // give up, although the next session can deliver it.
        if was_established {
            self.config.connector.session_ended();
        } else {
            self.last_error.refused(&address, &status);
        }
        self.config.connector.observe(&address, was_established && is_from_leader(status.code()));
        // This comes last, because the latest answer ranks first, and may be from the manager of this very session.
        if let Some(next_manager) = next_manager {
            self.config.connector.observe(&next_manager, true);
        }
        period
    }
}

/// The time over which a failed manager's nodes spread their reconnects, each at a random moment. The heartbeat period
/// grows with the number of nodes.
fn reconnect_window(period: Duration) -> Duration {
    match period {
        period if period > PERIOD_MAX => PAUSE_FIRST,
        period => PAUSE_FIRST + period.saturating_sub(PERIOD_USUAL),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_nodes_reconnect_over_a_longer_time() {
        for (period_ms, spread_ms) in
            [(250, 100), (500, 100), (1250, 850), (1500, 1100), (5000, 100)]
        {
            let reconnect_window = reconnect_window(Duration::from_millis(period_ms));
            assert_eq!(reconnect_window, Duration::from_millis(spread_ms), "{period_ms} ms");
        }
    }
}

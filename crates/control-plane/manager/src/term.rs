//! The duties of the leader: creating the cluster's initial objects, the control loops, the dispatcher, the log broker,
//! the signer and the role manager. They start and stop whenever this manager gains or loses leadership.
//!
//! Mirrors SwarmKit's `manager.becomeLeader` and `becomeFollower`.

use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use swarm_dispatcher::Dispatcher;
use swarm_orchestrator::Reports;
use swarm_proto::id::NodeId;
use swarm_proto::id::new_id;
use swarm_raft::{RaftNode, Status};
use swarm_store::{ControlLoop, Error, Store};
use tokio::sync::watch;
use tracing::{error, info};

use crate::bootstrap::{Bootstrap, create_initial_objects};
use crate::control::Control;
use crate::control_driver;
use crate::copies::Copies;
use crate::group::Group;
use crate::images::Images;
use crate::leases::LeaseService;
use crate::log_broker::LogBroker;
use crate::node_ca::{Rotator, Signer};
use crate::reform::reform;
use crate::task_thread::TaskThread;
use crate::{ingress, metrics, network_keys, none_network, one_offs, role_manager};

/// The delay before duties that ended unexpectedly are restarted.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The leader's duties, which can run for any number of terms.
pub(crate) struct Duties {
    pub(crate) node_id: NodeId,
    pub(crate) store: Store,
    pub(crate) bootstrap: Option<Bootstrap>,
    /// Set to true when the first term has made this manager the only one. None without `--force-new-cluster`.
    pub(crate) reformed: Option<watch::Sender<bool>>,
    /// The load of tasks, for the scaler.
    pub(crate) reports: Reports,
    pub(crate) control: Control,
    pub(crate) dispatcher: Dispatcher,
    pub(crate) log_broker: LogBroker,
    pub(crate) images: Images,
    pub(crate) copies: Copies,
    pub(crate) leases: LeaseService,
    pub(crate) group: Group,
    pub(crate) csi_plugins: swarm_csi::Plugins,
    /// The organization in the certificates.
    pub(crate) cluster_id: String,
}

impl Duties {
    /// Runs the duties in every term of this member's leadership. Dropping the future ends the current term. After a
    /// panic the duties are restarted, because an idle leader would be worse than none.
    pub(crate) async fn run(self, raft: RaftNode) {
        while AssertUnwindSafe(self.serve(&raft)).catch_unwind().await.is_err() {
            error!(node.id = &*self.node_id, "the leader's duties panicked; restarting them");
            tokio::time::sleep(RESTART_DELAY).await;
        }
    }

    async fn serve(&self, raft: &RaftNode) {
        let mut status = raft.watch();
        let mut led_at = None;
        loop {
            let Some(gap) = await_leadership(&mut status, led_at).await else { return };
            info!(node.id = &*self.node_id, "leadership acquired");
            let mut until = status.clone();
            let mut loops = None;
            tokio::select! {
                () = self.term(&mut loops, gap) => {}
                () = leadership_lost(&mut until) => info!(node.id = &*self.node_id, "leadership lost"),
            }
            if let Some(mut loops) = loops {
                // Unfinished work belongs to this term, so the next one must wait for it.
                loops.cancel();
                loops.ended().await;
            }
            leadership_lost(&mut status).await;
            led_at = Some(Instant::now());
        }
    }

    /// Runs the control loops during the term. They end on their own when a write fails. They have a thread of their
    /// own, since their cycles take long and must not delay the other duties.
    async fn run_loops(&self, loops: &mut Option<TaskThread>) {
        loop {
            let task = control_driver::run(self.store.clone(), control_loops(self.reports.clone()));
            match TaskThread::spawn("control-loops", task) {
                Ok(thread) => loops.insert(thread).ended().await,
                Err(error) => error!(%error, "failed to start the control loops"),
            }
            tokio::time::sleep(RESTART_DELAY).await;
        }
    }

    /// `gap` is how long the swarm has had no leader.
    async fn term(&self, loops: &mut Option<TaskThread>, gap: Duration) {
        if let Some(bootstrap) = &self.bootstrap {
            let created = self
                .store
                .update(|transaction| create_initial_objects(transaction, bootstrap, &self.node_id))
                .await;
            if let Err(error) = created {
                return error!(%error, "failed to create the cluster's initial objects");
            }
        }
        if let Some(reformed) = self.reformed.as_ref().filter(|reformed| !*reformed.borrow()) {
            let done = self.store.update(|transaction| reform(transaction, &self.node_id)).await;
            if let Err(error) = done {
                return error!(%error, "failed to make this manager the only one");
            }
            reformed.send_replace(true);
        }
        if let Err(error) = self.store.update(|_| Ok::<_, Error>(())).await {
            return error!(%error, "the store is not ready");
        }
        tokio::join!(
            self.run_loops(loops),
            self.dispatcher.run(pending()),
            self.log_broker.run(pending()),
            self.control.run_releases(),
            self.control.run_repository(),
            self.images.run(),
            self.copies.sweep(),
            self.copies.keep_standbys(),
            self.leases.fail_over_lost(gap),
            Signer::new(self.store.clone(), &self.cluster_id, self.group.materials.clone()).run(),
            Rotator::new(self.store.clone()).run(),
            role_manager::run(self.store.clone(), self.group.clone()),
            swarm_csi::run_controller(self.store.clone(), self.csi_plugins.clone()),
            ingress::run(self.store.clone()),
            swarm_sites::renewer::run(self.store.clone()),
            none_network::run(self.store.clone()),
            one_offs::run(self.store.clone()),
            network_keys::run(self.store.clone()),
            metrics::record_delays(self.store.clone()),
        );
    }
}

/// Returns for how long this member had known no leader before it became one; the maximum if it has known none since its
/// start. `led_at` is the end of its own last term. `None` if the member has stopped.
async fn await_leadership(
    status: &mut watch::Receiver<Status>,
    mut led_at: Option<Instant>,
) -> Option<Duration> {
    let is_following = |status: &Status| status.leader.is_some_and(|id| id != status.id);
    loop {
        if status.wait_for(|it| it.serving || is_following(it)).await.ok()?.serving {
            return Some(led_at.map_or(Duration::MAX, |at| at.elapsed()));
        }
        status.wait_for(|it| it.serving || !is_following(it)).await.ok()?;
        led_at = Some(Instant::now());
    }
}

async fn leadership_lost(status: &mut watch::Receiver<Status>) {
    // A closed channel means that the member has stopped, which also ends the term.
    let _ = status.wait_for(|status| !status.serving).await;
}

/// The loops in the order in which the plans of one affect the next.
pub(crate) fn control_loops(reports: Reports) -> Vec<Box<dyn ControlLoop>> {
    let mut loops = swarm_orchestrator::control_loops(|| Box::new(new_id), reports);
    loops.extend(swarm_allocator::control_loops());
    loops.extend(swarm_scheduler::control_loops());
    loops
}

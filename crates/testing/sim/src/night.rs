//! What happens in a bad night, and what the operator does about it.

use std::time::Duration;

use swarm_proto::v1::{Cluster, Config, Network, Node, NodeSpec, Service, Task};
use swarm_store::{Error, Stored, Tables, Transaction};

use crate::authority::first_manager;
use crate::manager::Manager;
use crate::membership::{Membership, node_id};
use crate::net::Host;
use crate::operator_plan::{FIRST_MANAGER, Operator};
use crate::violation::{Violation, violation};
use crate::worker::{REJOINED, Worker};
use crate::world::{Event, World};

const NIGHT: Duration = Duration::from_secs(25);
const DATAGRAM_PERIOD: Duration = Duration::from_millis(500);
/// A node whose connection is cut must lose its session after 15 s. The rest allows for calls that were on their way.
const HALF_OPEN_MAX: Duration = Duration::from_secs(20);
/// After this time, no message and no connection of stopped managers is left.
const SILENCE: Duration = Duration::from_secs(30);
/// Enough for an election, a commit, or a node to be marked as down.
const PAUSE: Duration = Duration::from_secs(5);

impl World {
    /// Leaves one worker with only its datagrams and another one without a daemon. Most nights have the usual faults too.
    pub(crate) fn have_bad_night(&mut self) -> Result<(), Violation> {
        self.is_night = true;
        // The usual faults replace the leader, which ends every session before its time.
        if self.env.random.pick(&[true, true, false]) == Some(true) {
            self.start_faults();
        }
        let now = self.env.now;
        let workers: Vec<u64> = self.workers.keys().copied().collect();
        let [half_open, stopped] =
            [(); 2].map(|()| self.env.random.pick(&workers).unwrap_or_default());
        self.env.note(format_args!("worker {half_open} has no connections"));
        // The operator may add managers.
        let links = (1..REJOINED).map(|manager| (Host::Worker(half_open), Host::Manager(manager)));
        self.net.cut(links.collect(), now + NIGHT);
        self.at(now, Event::Datagram { worker: half_open, cut_at: now });
        if let Some(worker) = self.workers.get_mut(&stopped).filter(|_| stopped != half_open) {
            worker.stop_agent(&mut self.env);
            self.break_conns(Host::Worker(stopped), false);
            self.after(NIGHT + SILENCE + PAUSE * 3, Event::StartWorker { worker: stopped });
        }
        self.run(now + NIGHT)?;
        self.end_faults();
        Ok(())
    }

    /// Sends the leader a heartbeat of a worker whose connections are cut.
    pub(crate) fn send_datagram(&mut self, id: u64, cut_at: Duration) {
        let silence = self.env.now - cut_at;
        if silence >= NIGHT {
            return;
        }
        self.after(DATAGRAM_PERIOD, Event::Datagram { worker: id, cut_at });
        let Some(leader) = self.leader() else { return };
        let Some(worker) = self.workers.get(&id).filter(|worker| worker.agent.is_some()) else {
            return;
        };
        let process = self.managers.get_mut(&leader).and_then(|machine| machine.process.as_mut());
        let Some(dispatcher) = process.and_then(|process| process.dispatcher()) else { return };
        let has_session =
            dispatcher.datagram(&mut self.env, worker.node_id().into(), worker.session_id.clone());
        if has_session && silence > HALF_OPEN_MAX {
            self.env
                .checks
                .expect(Err(violation!("a node without a connection is down: worker {id} is not")));
        }
    }

    /// Replaces all managers with a new one, which starts from the objects of a backup.
    pub(crate) fn restore_cluster(&mut self, backup: &Tables) -> Result<(), Violation> {
        self.env.note(format_args!("all managers are lost"));
        let lost = std::mem::take(&mut self.managers);
        lost.keys().for_each(|id| self.break_conns(Host::Manager(*id), true));
        self.run(self.env.now + SILENCE)?;
        self.env.checks.forget_managers();
        self.operator = Operator::new(Vec::new(), 1);
        self.operator.is_bootstrapped = true;
        let mut machine =
            Manager::new(FIRST_MANAGER, &self.env, Membership::first_manager(FIRST_MANAGER));
        machine.boot = lost.get(&FIRST_MANAGER).map_or(0, |old| old.boot);
        self.managers.insert(FIRST_MANAGER, machine);
        self.start_manager(FIRST_MANAGER);
        self.run(self.env.now + PAUSE)?;
        self.write(|transaction| {
            copy::<Cluster>(backup, transaction)?;
            transaction.create(first_manager(&node_id(FIRST_MANAGER)))?;
            let workers = backup.iter::<Node>().filter(|node| node.id.starts_with('w'));
            workers.map(|node| Node::clone(node)).try_for_each(|node| transaction.create(node))?;
            copy::<Network>(backup, transaction)?;
            copy::<Config>(backup, transaction)?;
            copy::<Service>(backup, transaction)?;
            copy::<Task>(backup, transaction)
        })?;
        // A restored manager finds these objects when its term begins.
        self.restart_manager(FIRST_MANAGER, false, Duration::from_millis(1));
        Ok(())
    }

    /// Lets a worker leave, and its machine join as a new node. The old node stays in the list.
    pub(crate) fn rejoin(&mut self) -> Result<(), Violation> {
        let workers: Vec<u64> = self.workers.keys().copied().collect();
        let id = self.env.random.pick(&workers).unwrap_or_default();
        self.env.note(format_args!("worker {id} leaves and joins again"));
        if let Some(old) = self.workers.remove(&id) {
            self.env.checks.views.remove(&old.node_id());
        }
        self.break_conns(Host::Worker(id), false);
        let worker = Worker::new(id + REJOINED);
        let node =
            Node { id: worker.node_id(), spec: Some(NodeSpec::default()), ..Node::default() };
        self.write(|transaction| transaction.create(node))?;
        self.after(Duration::ZERO, Event::StartWorker { worker: worker.id });
        self.workers.insert(worker.id, worker);
        self.run(self.env.now + PAUSE * 2)
    }

    /// Has the leader commit a transaction of the operator.
    fn write(
        &mut self,
        transact: impl FnOnce(&mut Transaction<'_>) -> Result<(), Error>,
    ) -> Result<(), Violation> {
        let leader = self.leader().ok_or("a restored manager leads")?;
        crate::clock::set(self.env.now, 0);
        let store = self.process(leader).ok_or("a restored manager leads")?.store();
        store.propose(transact).map_err(|error| violation!("the operator can write: {error}"))?;
        self.run_manager(leader, false);
        Ok(())
    }
}

fn copy<T: Stored + Clone>(
    backup: &Tables,
    transaction: &mut Transaction<'_>,
) -> Result<(), Error> {
    backup.iter::<T>().try_for_each(|object| transaction.create(T::clone(object)))
}

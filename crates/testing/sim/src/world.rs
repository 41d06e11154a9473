//! The simulated world: all machines, the network, and the queue of events that drives virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::checks::deliveries;
use crate::client::Client;
use crate::env::{Answer, Call, Env, Timer};
use crate::group::GroupOptions;
use crate::manager::Manager;
use crate::membership::{Membership, machine_of};
use crate::net::{ConnId, Net};
use crate::operator_plan::{FIRST_MANAGER, Operator};
use crate::options::Options;
use crate::releases::Deployer;
use crate::violation::Violation;
use crate::worker::Worker;

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Event {
    Tick { manager: u64, boot: u64 },
    Raft { to: u64, body: Vec<u8> },
    Flushed { manager: u64, boot: u64 },
    SnapshotSent { from: u64, to: u64, sent: bool },
    Call { conn: ConnId, call: Call },
    Answer { conn: ConnId, answer: Answer },
    LostByWorker { worker: u64, boot: u64, conn: ConnId },
    LostByManager { manager: u64, boot: u64, conn: ConnId },
    Timer { worker: u64, boot: u64, timer: Timer },
    StartMachine { machine: u64 },
    Maintain { machine: u64 },
    StartWorker { worker: u64 },
    Client(usize),
    Deployer,
    Operator,
    Fault,
    RestoreNetwork,
    FreeDisk { manager: u64 },
    RestartManagers { left: usize },
    LoseLeader,
    Datagram { worker: u64, cut_at: Duration },
}

/// A whole cluster.
pub(crate) struct World {
    pub(crate) env: Env,
    queue: BTreeMap<(Duration, u64), Event>,
    scheduled: u64,
    pub(crate) net: Net,
    pub(crate) managers: BTreeMap<u64, Manager>,
    pub(crate) workers: BTreeMap<u64, Worker>,
    pub(crate) clients: Vec<Client>,
    pub(crate) deployer: Deployer,
    pub(crate) operator: Operator,
    /// The number of client requests.
    pub(crate) requests: u64,
    pub(crate) group: GroupOptions,
    pub(crate) events: u64,
    /// At night, clients write nothing.
    pub(crate) is_night: bool,
}

impl World {
    /// A cluster with the first manager running. All other machines start soon.
    pub(crate) fn new(seed: u64, options: Options) -> Self {
        let mut env = Env::new(seed, options);
        let managers = if env.random.chance(250) { 5 } else { 3 };
        let workers = 2 + env.random.below(3) as u64;
        let group = GroupOptions::draw(&mut env);
        let nodes: Vec<String> = (1..=workers).map(|id| format!("w{id}")).collect();
        let mut world = Self {
            clients: vec![
                Client::new(0, nodes.clone(), nodes.len(), options.has_labels),
                Client::new(1, Vec::new(), nodes.len(), options.has_labels),
                Client::new(2, Vec::new(), nodes.len(), options.has_labels),
            ],
            deployer: Deployer::default(),
            operator: Operator::new(nodes, managers),
            managers: BTreeMap::new(),
            workers: (1..=workers).map(|id| (id, Worker::new(id))).collect(),
            env,
            queue: BTreeMap::new(),
            scheduled: 0,
            net: Net::new(),
            requests: 0,
            group,
            events: 0,
            is_night: false,
        };
        world.managers.insert(
            FIRST_MANAGER,
            Manager::new(FIRST_MANAGER, &world.env, Membership::first_manager(FIRST_MANAGER)),
        );
        world.start_manager(FIRST_MANAGER);
        world.maintain(FIRST_MANAGER);
        for worker in 1..=workers {
            let after = world.env.random.millis(0, 2000);
            world.after(after, Event::StartWorker { worker });
        }
        world.after(Duration::from_millis(50), Event::Operator);
        for client in 0..world.clients.len() {
            world.after(Duration::from_millis(2500), Event::Client(client));
        }
        if options.has_releases {
            world.after(Duration::from_millis(2500), Event::Deployer);
        }
        world
    }

    pub(crate) fn after(&mut self, pause: Duration, event: Event) {
        self.at(self.env.now + pause, event);
    }

    /// Schedules an event.
    pub(crate) fn at(&mut self, time: Duration, event: Event) {
        self.scheduled += 1;
        self.queue.insert((time, self.scheduled), event);
    }

    /// Runs the simulation until this time.
    ///
    /// # Errors
    /// The violation that ended the run early.
    pub(crate) fn run(&mut self, until: Duration) -> Result<(), Violation> {
        while let Some(((at, _), event)) = self.queue.pop_first() {
            if at > until {
                self.at(at, event);
                break;
            }
            self.env.now = at;
            self.events += 1;
            self.handle(event);
            self.execute_effects();
            if let Some(violation) = self.env.checks.violation() {
                return Err(violation);
            }
        }
        self.env.now = until;
        Ok(())
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick { manager, boot } => {
                if self
                    .managers
                    .get(&manager)
                    .is_some_and(|m| m.boot == boot && m.process.is_some())
                {
                    self.after(self.group.tick, Event::Tick { manager, boot });
                    self.run_manager(manager, true);
                }
            }
            Event::Raft { to, body } => self.deliver(to, &body),
            Event::Flushed { manager, boot } => self.flushed(manager, boot),
            Event::SnapshotSent { from, to, sent } => {
                if let Some(process) = self.member(from) {
                    process.snapshot_sent(to, sent);
                    self.run_manager(machine_of(from), false);
                }
            }
            Event::Call { conn, call } => self.deliver_call(conn, call),
            Event::Answer { conn, answer } => {
                let Some(worker) = self.net.conn(conn).map(|conn| conn.worker) else { return };
                if let Some(worker) = self.workers.get_mut(&worker) {
                    worker.answered(&mut self.env, conn, answer);
                }
            }
            Event::LostByWorker { worker, boot, conn } => {
                if let Some(worker) = self.workers.get_mut(&worker).filter(|w| w.boot == boot) {
                    worker.end_session(&mut self.env, conn);
                }
            }
            Event::LostByManager { manager, boot, conn } => {
                let Some(machine) = self.managers.get_mut(&manager).filter(|m| m.boot == boot)
                else {
                    return;
                };
                if let Some(process) = &mut machine.process {
                    process.conn_lost(&mut self.env, conn);
                    self.run_manager(manager, false);
                }
            }
            Event::Timer { worker, boot, timer } => self.timer(worker, boot, timer),
            Event::StartMachine { machine } => {
                if let Some(machine) = self.managers.get_mut(&machine) {
                    machine.is_up = true;
                }
                self.follow_role(machine);
            }
            Event::Maintain { machine } => self.maintain(machine),
            Event::StartWorker { worker } => {
                if let Some(worker) = self.workers.get_mut(&worker).filter(|w| w.agent.is_none()) {
                    worker.start(&mut self.env);
                }
            }
            Event::Client(client) => self.client(client),
            Event::Deployer => self.use_releases(),
            Event::Operator => self.operate(),
            Event::Fault => self.fault(),
            Event::RestartManagers { left } => self.restart_repeatedly(left),
            Event::Datagram { worker, cut_at } => self.send_datagram(worker, cut_at),
            Event::LoseLeader => self.lose_leader(),
            Event::FreeDisk { manager } => {
                if let Some(machine) = self.managers.get(&manager) {
                    machine.disk.free_space();
                }
            }
            Event::RestoreNetwork => self.net.conditions = self.normal_conditions(),
        }
    }

    fn timer(&mut self, id: u64, boot: u64, timer: Timer) {
        let env = &mut self.env;
        let Some(worker) = self.workers.get_mut(&id).filter(|worker| worker.boot == boot) else {
            return;
        };
        if worker.agent.is_none() {
            return;
        }
        match timer {
            Timer::Heartbeat(conn) => worker.heartbeat(env, conn),
            Timer::Overdue(conn, asked) => worker.overdue(env, conn, asked),
            Timer::Work(work) => worker.finish_work(env, work),
            Timer::Apply(conn) => worker.apply_frames(env, conn),
            Timer::Connect => {
                if worker.has_session() {
                    return;
                }
                let managers: Vec<(u64, u64)> =
                    self.managers.values().map(|manager| (manager.id, manager.boot)).collect();
                let Some(manager) = env.random.pick(&managers) else {
                    return worker.timer(env, Duration::from_secs(1), Timer::Connect);
                };
                let conn = self.net.connect((id, boot), manager);
                worker.connected(env, conn);
            }
        }
        // A container may have started, or a view may have changed.
        if matches!(timer, Timer::Work(_) | Timer::Apply(_)) {
            let delivered = deliveries(&self.env.checks.views, &self.workers);
            self.env.checks.expect(delivered);
        }
    }

    /// The running containers of each worker.
    pub(crate) fn containers(&self) -> BTreeMap<String, BTreeSet<String>> {
        self.workers.values().map(|worker| (worker.node_id(), worker.engine.running())).collect()
    }
}

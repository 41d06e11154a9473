//! Simulates what a manager does while it is the leader: it runs the control loops like the manager's driver, the
//! dispatcher, the management of nodes' roles, and releases.

use std::time::Duration;

use futures::FutureExt as _;
use swarm_orchestrator::Reports;
use swarm_store::{Commit, ControlLoop, Error, LoopDriver, Rest, Store};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{oneshot, watch};

use crate::authority::Authority;
use crate::dispatcher::Dispatcher;
use crate::env::{Call, Env};
use crate::group::Peers;
use crate::injected_bugs::{forget_ticks, hide_addresses, hide_ports, hide_previous};
use crate::net::ConnId;
use crate::options::Bug;
use crate::releases::duty::ReleaseDuty;

/// One term as leader.
pub(crate) struct Term {
    number: u64,
    loops: Vec<Box<dyn ControlLoop>>,
    reports: Reports,
    driver: LoopDriver,
    rest: Pause,
    followed: watch::Receiver<u64>,
    written: Option<oneshot::Receiver<Result<(), Error>>>,
    /// The version up to which the control loops have handled everything, once `written` is committed.
    settled: u64,
    pub(crate) dispatcher: Dispatcher,
    authority: Authority,
    /// Only in runs with releases, so that the others keep their random numbers.
    pub(crate) releases: Option<ReleaseDuty>,
    /// Whether the control loops noticed the loss of leadership.
    is_over: bool,
}

/// The pause of the control loops.
#[derive(Debug, Clone, Copy)]
struct Pause {
    until: Option<Duration>,
    /// Whether changes in the store don't end the pause.
    ignores_changes: bool,
}

impl Term {
    pub(crate) fn begin(env: &mut Env, manager: u64, number: u64, store: &Store) -> Self {
        store.attach_feed();
        let seeds = std::cell::RefCell::new(&mut env.random);
        let reports = Reports::default();
        let mut loops =
            swarm_orchestrator::control_loops(|| seeds.borrow_mut().ids(), reports.clone());
        if env.options.bug == Some(Bug::BlindToPrevious) {
            loops = hide_previous(loops);
        }
        if env.options.bug == Some(Bug::ForgetTick) {
            loops = forget_ticks(loops);
        }
        let allocators = swarm_allocator::control_loops();
        let is_blind = env.options.bug == Some(Bug::BlindToAddresses);
        loops.extend(if is_blind { hide_addresses(allocators) } else { allocators });
        let schedulers = swarm_scheduler::control_loops();
        let hides_ports = env.options.bug == Some(Bug::BlindToPorts);
        loops.extend(if hides_ports { hide_ports(schedulers) } else { schedulers });
        Self {
            number,
            loops,
            reports,
            driver: LoopDriver::default(),
            rest: Pause { until: Some(env.now), ignores_changes: false },
            followed: store.followed(),
            written: None,
            settled: 0,
            dispatcher: Dispatcher::begin(env, manager, store),
            authority: Authority::default(),
            releases: env.options.has_releases.then(|| ReleaseDuty::begin(env, manager, store)),
            is_over: false,
        }
    }

    /// The Raft term.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn end(self, env: &mut Env) {
        self.dispatcher.end(env);
    }

    /// Does everything that is possible now. Returns whether something was proposed.
    pub(crate) fn work(&mut self, env: &mut Env, store: &Store, peers: &Peers<'_>) -> bool {
        let cycled = self.cycle(env, store);
        if self.written.is_none() {
            store.note_settled(self.settled);
        }
        let corrected = self.authority.work(env, store, peers);
        let advanced = self.releases.as_mut().is_some_and(|duty| duty.work(env, store));
        self.dispatcher.work(env, store) || cycled || corrected || advanced
    }

    /// Does the same as `swarm_manager`'s control driver, without waiting.
    fn cycle(&mut self, env: &mut Env, store: &Store) -> bool {
        if let Some(written) = &mut self.written {
            match written.try_recv() {
                Err(TryRecvError::Empty) => return false,
                Ok(Ok(())) => {
                    self.written = None;
                    store.note_settled(self.settled);
                }
                _ => self.is_over = true,
            }
        }
        let is_due = self.rest.until.is_some_and(|until| until <= env.now);
        let is_followed = self.followed.has_changed().unwrap_or_default()
            && self.loops.iter().any(|control_loop| control_loop.awaits_followers());
        let is_woken = || is_followed || store.fed().now_or_never().is_some();
        if self.is_over || !(is_due || (!self.rest.ignores_changes && is_woken())) {
            return false;
        }
        let Self { loops, driver, .. } = self;
        if let Some(start) = driver.start(store) {
            driver.catch_up(loops, start);
        }
        let version = *self.followed.borrow_and_update();
        loops.iter_mut().for_each(|control_loop| control_loop.observe_followers(version));
        let cycle = store.propose(|transaction| {
            Ok::<_, Error>((driver.cycle(loops, transaction), transaction.version()))
        });
        let rest = match cycle {
            Ok(((rest, version), written)) => {
                if rest != Rest::AT_ONCE && rest != Rest::Unsettled {
                    self.settled = version;
                }
                self.written = written;
                rest
            }
            Err(Error::NotLeader) => {
                self.is_over = true;
                Rest::UntilFed(None)
            }
            Err(error) => {
                env.note(format_args!("the control loops cannot write: {error}"));
                self.driver.restart();
                Rest::Unsettled
            }
        };
        let until = rest.length().map(|length| env.now + length);
        self.rest = Pause { until, ignores_changes: rest == Rest::Unsettled };
        self.written.is_some() || rest == Rest::AT_ONCE
    }

    pub(crate) fn observe(&mut self, env: &mut Env, commit: &Commit) {
        self.dispatcher.observe(env, commit);
        if let Some(duty) = &mut self.releases {
            duty.observe(commit);
        }
    }

    pub(crate) fn call(
        &mut self,
        env: &mut Env,
        store: &Store,
        conn: ConnId,
        node_id: &str,
        call: Call,
    ) {
        // Reports of the load travel with the heartbeats, and are lost with them.
        if env.options.has_labels && matches!(call, Call::Heartbeat { .. }) {
            let tables = store.view();
            self.reports.add(&tables, node_id, crate::load::measure(env, &tables, node_id));
        }
        self.dispatcher.call(env, store, conn, node_id, call);
    }

    pub(crate) fn conn_lost(&mut self, env: &mut Env, conn: ConnId) {
        self.dispatcher.conn_lost(env, conn);
    }
}

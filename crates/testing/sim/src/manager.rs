//! Simulates a manager: the real Raft member and store with a simulated disk and network, and the leader's duties.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use swarm_proto::releases::Submission;
use swarm_raft::{
    ManualNode, MemberChange, Members, Outgoing, RaftConfig, RaftError, RaftNode, RaftProposer,
    StateMachine, Status, StoreMachine,
};
use swarm_store::{Error, Kind, Store, Tables, Transaction, Watch};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::checks::Mark;
use crate::clock;
use crate::disk::Disk;
use crate::dispatcher::Dispatcher;
use crate::env::{Answer, Call, Effect, Env, Outcome};
use crate::group::Peers;
use crate::membership::{Membership, machine_of};
use crate::net::ConnId;
use crate::options::Bug;
use crate::outbox::Outbox;
use crate::term::Term;
use crate::violation::violation;

/// A manager runs again as long as something is proposed. More iterations than this mean that it never stops.
const ITERATIONS_MAX: usize = 1000;

/// A machine that runs a manager, or used to.
pub(crate) struct Manager {
    pub(crate) id: u64,
    pub(crate) disk: Disk,
    /// How far its clock is ahead, in milliseconds.
    pub(crate) ahead_ms: i64,
    pub(crate) next_flush_stuck_for: Duration,
    pub(crate) boot: u64,
    /// Whether the machine is running, with or without a manager.
    pub(crate) is_up: bool,
    pub(crate) membership: Membership,
    pub(crate) process: Option<Process>,
}

/// The manager's process.
pub(crate) struct Process {
    id: u64,
    node: RaftNode,
    raft: ManualNode,
    store: Store,
    watch: Watch,
    members: Members,
    /// When each other member was last heard.
    heard: BTreeMap<u64, Duration>,
    outbox: Outbox,
    /// Whether the end of the running flush is scheduled.
    is_flushing: bool,
    term: Option<Term>,
    requests: Vec<Request>,
    reads: Vec<Read>,
}

/// A linearizable read that waits for its index.
struct Read {
    mark: Mark,
    index: oneshot::Receiver<Result<u64, RaftError>>,
}

/// A client's request that waits for its commit.
struct Request {
    number: u64,
    term: u64,
    committed: oneshot::Receiver<Result<(), Error>>,
}

impl Manager {
    pub(crate) fn new(id: u64, env: &Env, membership: Membership) -> Self {
        let disk = Disk::new(env.options.bug);
        Self {
            id,
            disk,
            ahead_ms: 0,
            next_flush_stuck_for: Duration::ZERO,
            boot: 0,
            is_up: true,
            membership,
            process: None,
        }
    }

    /// Starts the process with the disk's contents.
    pub(crate) fn start(&mut self, env: &mut Env, mut config: RaftConfig) -> Result<(), RaftError> {
        clock::set(env.now, self.ahead_ms);
        self.boot += 1;
        config.member.election_seed = Some(env.random.seed());
        // Half of the members simply take the next term, like stock managers, which makes it more likely that two
        // candidates use the same one. With the bug that forgets votes, all members do, since it only has an effect in
        // such a term.
        let is_stock = env.options.bug == Some(Bug::ForgetVote) || env.random.chance(500);
        config.member.first_term = if is_stock { 0 } else { clock::milliseconds() };
        let proposer = Arc::new(RaftProposer::default());
        let store = Store::with_clock(proposer.clone(), clock::now);
        let watch = store.watch(Kind::ALL);
        let outbox = Outbox::default();
        let members = Members::default();
        let machine: Box<dyn StateMachine> =
            Box::new(StoreMachine::new(store.clone(), members.clone()));
        let id = config.member.id;
        let machine = env.checks.log.watch(id, machine, store.clone());
        let log = self.disk.open()?;
        let (node, mut raft) = RaftNode::manual(config, log, machine, Arc::new(outbox.clone()))?;
        proposer.attach(node.clone());
        raft.begin()?;
        raft.set_slow_disk(env.options.is_rough);
        self.process = Some(Process {
            id,
            node,
            raft,
            store,
            watch,
            members,
            heard: BTreeMap::new(),
            outbox,
            is_flushing: false,
            term: None,
            requests: Vec::new(),
            reads: Vec::new(),
        });
        env.note(format_args!("manager {id} starts ({})", self.boot));
        Ok(())
    }
}

impl Process {
    /// Does everything that is possible now.
    pub(crate) fn work(
        &mut self,
        env: &mut Env,
        ahead_ms: i64,
        ticked: bool,
    ) -> Result<(), RaftError> {
        clock::set(env.now, ahead_ms);
        let mut ticked = ticked;
        for _ in 0..ITERATIONS_MAX {
            self.raft.run_once(std::mem::take(&mut ticked))?;
            self.send(env);
            self.follow_store(env);
            self.follow_leadership(env);
            self.answer(env);
            self.answer_reads(env);
            let is_busy = match &mut self.term {
                Some(term) => {
                    let node = &self.node;
                    let members = &self.members;
                    let heard = &self.heard;
                    term.work(env, &self.store, &Peers { node, members, heard })
                }
                None => false,
            };
            if env.checks.violation().is_some() || !is_busy {
                return Ok(());
            }
        }
        env.checks.expect(Err(violation!("managers become idle: manager {} never does", self.id)));
        Ok(())
    }

    /// Whether a flush is running whose end is not scheduled yet. It then counts as scheduled.
    pub(crate) fn begins_flush(&mut self) -> bool {
        self.raft.is_writing() && !std::mem::replace(&mut self.is_flushing, true)
    }

    pub(crate) fn end_flush(&mut self) -> Result<(), RaftError> {
        self.is_flushing = false;
        self.raft.finish_write()
    }

    /// Proposes an entry that changes nothing.
    pub(crate) fn propose_empty_entry(&self) -> oneshot::Receiver<Result<u64, RaftError>> {
        self.node.propose(Vec::new())
    }

    pub(crate) fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    fn send(&mut self, env: &mut Env) {
        for Outgoing { to, body, is_snapshot } in self.outbox.take() {
            env.effects.push(Effect::Raft { from: self.id, to, body, is_snapshot });
        }
    }

    fn follow_store(&mut self, env: &mut Env) {
        while let Some(commit) = self.watch.next().now_or_never() {
            env.checks.commit(env.now, self.id, &commit);
            if let Some(term) = &mut self.term {
                term.observe(env, &commit);
            }
        }
    }

    /// Starts and ends the leader's duties when leadership changes.
    fn follow_leadership(&mut self, env: &mut Env) {
        let status = self.node.status();
        let result = env.checks.leaders.see(&status);
        env.checks.expect(result);
        let leads = status.serving.then_some(status.term);
        if self.term.as_ref().map(Term::number) == leads {
            return;
        }
        if let Some(term) = self.term.take() {
            env.note(format_args!("manager {} no longer leads", self.id));
            term.end(env);
        }
        if let Some(number) = leads {
            let tables = self.store.view();
            env.note(format_args!(
                "manager {} leads term {number} at {} with {} tasks",
                self.id,
                status.applied,
                tables.len::<swarm_proto::v1::Task>()
            ));
            let result = env.checks.acknowledged.check(number, &tables);
            env.checks.expect(result);
            self.term = Some(Term::begin(env, self.id, number, &self.store));
        }
    }

    /// Sends clients the outcome of their requests.
    fn answer(&mut self, env: &mut Env) {
        self.requests.retain_mut(|request| {
            let outcome = match request.committed.try_recv() {
                Err(TryRecvError::Empty) => return true,
                Ok(Ok(())) => Outcome::Acknowledged { term: request.term },
                Ok(Err(_)) | Err(TryRecvError::Closed) => Outcome::Unknown,
            };
            env.effects.push(Effect::Done { request: request.number, outcome });
            false
        });
    }

    /// Checks that a read returns nothing older than what was acknowledged when it started.
    fn answer_reads(&mut self, env: &mut Env) {
        let tables = self.store.view();
        self.reads.retain_mut(|read| match read.index.try_recv() {
            Err(TryRecvError::Empty) => true,
            Ok(Ok(_)) => {
                let result = env.checks.acknowledged.check_read(&read.mark, &tables);
                env.checks.reads += 1;
                env.checks.expect(result);
                false
            }
            _ => false,
        });
    }

    /// Starts a client's read, on any member.
    pub(crate) fn read(&mut self, env: &mut Env) {
        let mark = env.checks.acknowledged.mark();
        let index = self.node.read_index();
        self.reads.push(Read { mark, index });
    }

    /// Processes a client's request for a transaction.
    pub(crate) fn request(
        &mut self,
        env: &mut Env,
        number: u64,
        transact: impl FnOnce(&mut Transaction<'_>) -> Result<(), Error>,
    ) {
        let term = self.node.status().term;
        match self.store.propose(transact) {
            Ok(((), Some(committed))) => self.requests.push(Request { number, term, committed }),
            Ok(((), None)) | Err(_) => {
                env.effects.push(Effect::Done { request: number, outcome: Outcome::Refused });
            }
        }
    }

    /// Processes a client's release, if this manager leads.
    pub(crate) fn submit(&mut self, submission: Submission) {
        if let Some(duty) = self.term.as_mut().and_then(|term| term.releases.as_mut()) {
            duty.submit(submission);
        }
    }

    /// The machine that this manager takes for the leader.
    pub(crate) fn known_leader(&self) -> Option<u64> {
        self.node.status().leader.map(machine_of)
    }

    /// Processes an agent's call.
    pub(crate) fn call(&mut self, env: &mut Env, conn: ConnId, node_id: &str, call: Call) {
        match &mut self.term {
            Some(term) => term.call(env, &self.store, conn, node_id, call),
            None => {
                let answer = Answer::Refused("dispatcher is stopped".to_owned());
                env.effects.push(Effect::Answer { conn, answer });
            }
        }
    }

    /// The dispatcher, while this manager leads.
    pub(crate) fn dispatcher(&mut self) -> Option<&mut Dispatcher> {
        self.term.as_mut().map(|term| &mut term.dispatcher)
    }

    /// A connection broke.
    pub(crate) fn conn_lost(&mut self, env: &mut Env, conn: ConnId) {
        if let Some(term) = &mut self.term {
            term.conn_lost(env, conn);
        }
    }

    /// Processes another member's message.
    pub(crate) fn step(&mut self, now: Duration, from: u64, message: &[u8]) {
        self.heard.insert(from, now);
        // A member that has stopped or is overloaded drops the message. Raft repeats what matters.
        let _ = self.node.step(message);
    }

    pub(crate) fn snapshot_sent(&mut self, peer: u64, sent: bool) {
        let _ = self.node.report_snapshot(peer, sent);
    }

    pub(crate) fn transfer(&mut self, to: u64) {
        let _ = self.node.transfer_leadership(to);
    }

    /// Proposes a membership change.
    pub(crate) fn change(
        &mut self,
        change: MemberChange,
    ) -> oneshot::Receiver<Result<u64, RaftError>> {
        self.node.propose_change(change)
    }

    /// Whether the others would have a quorum without this member.
    pub(crate) fn can_remove(&self, now: Duration, raft_id: u64) -> bool {
        let node = &self.node;
        let members = &self.members;
        let heard = &self.heard;
        Peers { node, members, heard }.can_remove(now, raft_id)
    }

    /// Whether this member was removed, according to the log.
    pub(crate) fn is_removed(&self) -> bool {
        self.members.is_removed(self.id)
    }

    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    pub(crate) fn raft_id(&self) -> u64 {
        self.id
    }

    pub(crate) fn store(&self) -> Store {
        self.store.clone()
    }

    pub(crate) fn status(&self) -> Status {
        self.node.status()
    }

    pub(crate) fn tables(&self) -> Tables {
        self.store.view()
    }
}

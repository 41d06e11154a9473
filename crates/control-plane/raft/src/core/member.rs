//! One member's state machine: `raft::RawNode` over a [`Window`], with explicit commands.
//!
//! After any input method, call [`Member::ready`] and execute its commands until it returns none.

mod integrity;

use raft::eraftpb::{ConfState, Entry, HardState, Message, MessageType, Snapshot};
use raft::{RawNode, ReadOnlyOption, SnapshotStatus, StateRole, Storage as _};

use super::clock::ElectionClock;
use super::command::{Command, Persist};
use super::held::{Held, is_change};
use super::options::{MemberOptions, Timeouts};
use super::rest::Rest;
use super::window::Window;
use crate::change::MemberChange;
use crate::error::RaftError;
use crate::log::{Compact, Position, Recovered, position};
use crate::patience::Patience;

/// How many election timeouts a member waits for a slow leader. A tick of SwarmKit takes as long as so many of ours.
const SLOW_LEADER_TIMEOUTS: usize = 20;
/// How many election timeouts a leader waits for the first answer of a member that it has added. The member must start
/// and open its connections first, and the majority may need it.
const NEWCOMER_TIMEOUTS: usize = 10;

/// A member of the group.
pub struct Member {
    raw: RawNode<Window>,
    /// Ticks since the offered snapshot was last needed by a follower.
    offer_idle_ticks: usize,
    /// The offer is dropped after this many ticks. A follower that still exists asks again within a few heartbeats.
    offer_idle_ticks_max: usize,
    timeouts: Option<Timeouts>,
    /// See [`MemberOptions::first_term`]; `None` after the first campaign.
    first_term: Option<u64>,
    /// The last entry that it had acknowledged before its log was reset. Its vote takes that into account until the log
    /// is complete again.
    acknowledged: Position,
    clock: ElectionClock,
    rest: Rest,
    held: Held,
    newcomer: Option<Newcomer>,
}

/// A member that this leader has added, and that has not answered yet.
struct Newcomer {
    id: u64,
    ticks_left: usize,
}

impl Member {
    /// Creates a member from a recovered log. The state machine must be at the recovered snapshot. Commands to apply
    /// the later entries follow.
    ///
    /// # Errors
    /// [`RaftError::Raft`] if the options and the log don't match.
    pub fn new(options: &MemberOptions, recovered: &Recovered) -> Result<Self, RaftError> {
        let config = options.config(position(&recovered.snapshot).index);
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, Window::new(recovered), &logger)?;
        let mut member = Self {
            raw,
            offer_idle_ticks: 0,
            offer_idle_ticks_max: options.election_ticks,
            timeouts: Timeouts::of(options),
            first_term: Some(options.first_term),
            acknowledged: recovered.acknowledged,
            clock: ElectionClock::default(),
            rest: Rest::new(options.idle_heartbeat_ticks),
            held: Held::default(),
            newcomer: None,
        };
        member.set_timeout();
        Ok(member)
    }

    /// Replaces a random timeout with this term's deterministic one. Each input sets at most one timeout, which is not
    /// used before the next input.
    fn set_timeout(&mut self) {
        if let Some(timeouts) = &self.timeouts {
            let ticks = timeouts.ticks(self.id(), self.term());
            self.raw.raft.set_randomized_election_timeout(ticks as usize);
        }
    }

    /// Raises the term of this member's first campaign to the required minimum. At this point nothing of the campaign
    /// is on disk or sent yet.
    fn raise_first_term(&mut self) {
        if self.role() != StateRole::Candidate {
            return;
        }
        let Some(first) = self.first_term.take() else { return };
        let term = self.term().max(first);
        let raft = &mut self.raw.raft;
        raft.term = term;
        for message in &mut raft.msgs {
            if message.get_msg_type() == MessageType::MsgRequestVote {
                message.term = term;
            }
        }
    }

    /// Advances the time by one tick.
    pub fn tick(&mut self) {
        if self.rests() {
            return;
        }
        let counts = self.clock.advance(self.term(), self.leader().is_some());
        // A tick that does not count also postpones the quorum check, which would make a leader step down.
        if !counts || self.awaits_newcomer() {
            // Only a leader sends heartbeats.
            return self.raw.ping();
        }
        if self.is_leader() || self.may_campaign() {
            self.raw.tick();
        } else if self.role() != StateRole::Candidate {
            // A candidate's time begins only once its requests have left.
            self.tick_without_campaign();
        }
        self.raise_first_term();
        self.set_timeout();
        let sending =
            self.raw.raft.prs().iter().any(|(_, peer)| peer.state == raft::ProgressState::Snapshot);
        self.offer_idle_ticks = if sending { 0 } else { self.offer_idle_ticks + 1 };
        if self.offer_idle_ticks > self.offer_idle_ticks_max {
            self.raw.mut_store().set_offer(None);
        }
    }

    /// Counts a tick for [`Rest`], and returns whether the member skips it. A skipped tick also postpones a leader's
    /// quorum check, so its followers have no less time to answer.
    fn rests(&mut self) -> bool {
        if !self.is_leader() {
            return self.rest.follower_skips();
        }
        let raft = &self.raw.raft;
        let last = raft.raft_log.last_index();
        let is_idle = raft.lead_transferee.is_none()
            && raft.pending_read_count() == 0
            && self.matched_indexes().all(|matched| matched == last);
        let members = raft.prs().iter().map(|(id, _)| *id);
        let followers: Vec<u64> = members.filter(|id| *id != raft.id).collect();
        self.rest.leader_skips(raft.term, is_idle.then_some(last), &followers)
    }

    /// Sets how much longer than usual the election timeout is.
    pub fn set_patience(&mut self, patience: Patience) {
        self.clock.patience = patience;
    }

    /// How much longer than usual the election timeout is.
    pub fn patience(&self) -> Patience {
        self.clock.patience
    }

    /// Counts a tick of the wait for a new member, and returns whether that wait goes on.
    fn awaits_newcomer(&mut self) -> bool {
        let Some(Newcomer { id, ticks_left }) = self.newcomer.take() else { return false };
        let is_silent = self.raw.raft.prs().get(id).is_some_and(|peer| peer.matched == 0);
        if self.is_leader() && is_silent && ticks_left > 0 {
            self.newcomer = Some(Newcomer { id, ticks_left: ticks_left - 1 });
        }
        self.newcomer.is_some()
    }

    /// A member that waits for its disk can't request votes, and would make a poor leader.
    fn may_campaign(&self) -> bool {
        !self.is_catching_up() && !self.held.is_flushing()
    }

    /// Forgets a silent leader in time, since a member refuses to vote while it believes in one.
    fn tick_without_campaign(&mut self) {
        let raft = &mut self.raw.raft;
        raft.election_elapsed += 1;
        if raft.pass_election_timeout() {
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
    }

    /// Like [`Member::tick`], under a leader that sends few heartbeats. This member starts an election much later, but
    /// votes for another as soon as usual.
    pub fn tick_patiently(&mut self) {
        let raft = &mut self.raw.raft;
        let ticks_max = raft.randomized_election_timeout() * SLOW_LEADER_TIMEOUTS;
        if raft.state == StateRole::Follower && raft.election_elapsed < ticks_max {
            raft.election_elapsed += 1;
        } else {
            self.tick();
        }
    }

    /// Processes another member's message. Ignores messages that are useless to Raft.
    pub fn step(&mut self, mut message: Message) {
        if message.from == self.id() || is_malformed(&message) || self.must_ignore(&message) {
            return;
        }
        if message.get_msg_type() == MessageType::MsgHeartbeat && self.is_catching_up() {
            // The leader may assume the entries from before the reset.
            message.commit = message.commit.min(self.last().index);
        }
        if message.term == self.term() {
            self.rest.note(&message);
        }
        if self.is_confirmed_by_reader(&message) {
            // This option makes the `raft` crate answer at once. No clock is involved.
            self.raw.raft.read_only.option = ReadOnlyOption::LeaseBased;
        }
        // Messages from unknown peers or with outdated terms are normal while the group changes. Raft repeats what
        // matters.
        let _ = self.raw.step(message);
        self.raw.raft.read_only.option = ReadOnlyOption::Safe;
        self.raise_first_term();
        self.set_timeout();
    }

    /// Whether this is a read by a follower that makes a majority with this leader, so that nobody else must be asked.
    ///
    /// The follower ignores an answer from an earlier term than its own. If it accepts the answer, neither of the two
    /// knew of a later term when the read began, so no later leader had committed anything.
    fn is_confirmed_by_reader(&self, message: &Message) -> bool {
        message.get_msg_type() == MessageType::MsgReadIndex
            && self.raw.raft.prs().has_quorum(&[self.id(), message.from].into_iter().collect())
    }

    /// Like [`Member::step`], while this member's disk is stuck. The member only keeps track of who leads. It stores
    /// no entries and answers no heartbeats, so that the leader does not count on it.
    pub fn step_while_stuck(&mut self, message: Message) {
        if message.get_msg_type() != MessageType::MsgHeartbeat || message.term < self.term() {
            return;
        }
        if message.term == self.term() && self.leader() == Some(message.from) {
            self.raw.raft.election_elapsed = 0;
        } else {
            self.step(message);
        }
    }

    /// Gives up leadership at once. The follower with the longest log is asked to start an election.
    pub fn resign(&mut self) {
        if !self.is_leader() {
            return;
        }
        let followers = self.raw.raft.prs().iter().filter(|(id, _)| **id != self.id());
        let successor = followers.max_by_key(|(id, peer)| (peer.matched, peer.recent_active, **id));
        // The only member has nobody to hand over to.
        let Some((&successor, _)) = successor else { return };
        self.raw.raft.send_timeout_now(successor);
        self.raw.raft.become_follower(self.term(), raft::INVALID_ID);
        self.set_timeout();
    }

    /// Whether this member's vote could elect a leader that lacks entries which this member had acknowledged.
    fn must_ignore(&self, message: &Message) -> bool {
        let candidate = Position { index: message.index, term: message.log_term };
        match message.get_msg_type() {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                candidate.is_behind(self.acknowledged)
            }
            // The only member would lead at once, which requires that all of its entries are on disk.
            MessageType::MsgTimeoutNow if self.is_alone() => !self.may_campaign(),
            MessageType::MsgTimeoutNow => self.is_catching_up(),
            _ => false,
        }
    }

    /// Whether the log was reset or shortened, and does not yet have everything that it had before.
    pub fn is_catching_up(&self) -> bool {
        self.last().is_behind(self.acknowledged)
    }

    /// Starts an election now, without waiting for the timeout.
    pub fn campaign(&mut self) {
        if !self.may_campaign() {
            return;
        }
        // This fails while committed membership changes are not applied yet. The timeout tries again.
        let _ = self.raw.campaign();
        self.raise_first_term();
        self.set_timeout();
    }

    /// Appends a proposal to the leader's log and returns its position.
    ///
    /// # Errors
    /// [`RaftError::NotLeader`], or [`RaftError::ProposalDropped`] during a leadership transfer.
    pub fn propose(&mut self, data: Vec<u8>) -> Result<Position, RaftError> {
        self.ensure_leader()?;
        self.raw.propose(Vec::new(), data)?;
        Ok(self.last())
    }

    /// Appends a membership change. Only one at a time: another one is refused until the first is applied.
    ///
    /// # Errors
    /// As [`Member::propose`], and [`RaftError::ConfChangePending`].
    pub fn propose_change(&mut self, change: &MemberChange) -> Result<Position, RaftError> {
        self.ensure_leader()?;
        // The `raft` crate would report success, and append an empty entry in place of the change.
        if self.raw.raft.has_pending_conf() {
            return Err(RaftError::ConfChangePending);
        }
        self.raw.propose_conf_change(Vec::new(), change.to_raft())?;
        Ok(self.last())
    }

    /// Transfers leadership to another member, once it has caught up.
    pub fn transfer_leader(&mut self, to: u64) {
        self.raw.transfer_leader(to);
    }

    /// Requests the index that a linearizable read must wait for. A [`Command::Read`] returns it. If messages were lost
    /// or there is no leader, none follows: request it again.
    pub fn read_index(&mut self, context: Vec<u8>) {
        self.raw.read_index(context);
    }

    /// Reports that the transport could not reach `peer`.
    pub fn report_unreachable(&mut self, peer: u64) {
        self.raw.report_unreachable(peer);
    }

    /// Reports whether the transport has sent a snapshot to `peer`.
    pub fn report_snapshot(&mut self, peer: u64, sent: bool) {
        let status = if sent { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.raw.report_snapshot(peer, status);
    }

    /// Reports that the batch with this number, and so every earlier one, is on disk.
    pub fn persisted(&mut self, number: u64) {
        self.raw.on_persist_ready(number);
        self.held.flush_ends(number);
    }

    /// Reports that the entries up to `index` are applied.
    pub fn applied(&mut self, index: u64) {
        self.raw.advance_apply_to(index);
    }

    /// A snapshot of the currently applied state, with this body.
    pub fn snapshot_of(&self, body: Vec<u8>) -> Snapshot {
        let index = self.applied_index();
        let mut snapshot = Snapshot { data: body.into(), ..Snapshot::default() };
        let metadata = snapshot.mut_metadata();
        metadata.index = index;
        metadata.term = self.raw.raft.raft_log.term(index).unwrap_or_default();
        metadata.set_conf_state(self.members());
        snapshot
    }

    /// Makes a snapshot available to followers that need one.
    pub fn offer_snapshot(&mut self, snapshot: Snapshot) {
        self.offer_idle_ticks = 0;
        self.raw.mut_store().set_offer(Some(snapshot));
    }

    /// The last entry that can be dropped if a snapshot covers everything up to `index`. Keeps at most this many
    /// entries and bytes before `index` for slow followers, and none if there are no followers.
    pub fn compaction_point(&self, index: u64, entries_max: u64, bytes_max: u64) -> u64 {
        if self.members().voters.len() <= 1 {
            return index;
        }
        self.raw.store().compaction_point(index, entries_max, bytes_max)
    }

    /// The last entry that each member has acknowledged. Only a leader knows any.
    pub fn matched_indexes(&self) -> impl Iterator<Item = u64> {
        let members = self.raw.raft.prs().iter().filter(|_| self.is_leader());
        members.map(|(_, progress)| progress.matched)
    }

    /// A message that only tells the leader that this member is alive. It acknowledges no entry and confirms no read,
    /// so it may be sent at any time.
    pub fn keepalive(&self) -> Option<Message> {
        let (from, to, term) = (self.id(), self.leader()?, self.term());
        let mut message = Message { from, to, term, ..Message::default() };
        message.set_msg_type(MessageType::MsgHeartbeatResponse);
        Some(message)
    }

    /// Drops the entries up to `upto`, which a snapshot covers. Returns what the log must drop.
    pub fn compact(&mut self, upto: u64) -> Compact {
        Compact { to: self.raw.mut_store().compact(upto), all: false }
    }

    /// The commands to execute now, in order; empty if there is nothing to do.
    pub fn ready(&mut self) -> Vec<Command> {
        let mut commands = Vec::new();
        if self.raw.has_ready() {
            self.collect(&mut commands);
        }
        let promises = self.held.release_messages();
        if !promises.is_empty() {
            commands.push(Command::Send(promises));
        }
        let committed = self.held.release_committed();
        self.apply(committed, &mut commands);
        if self.raw.store().take_wanted() {
            commands.push(Command::MakeSnapshot);
        }
        commands
    }

    fn collect(&mut self, commands: &mut Vec<Command>) {
        self.raw.raft.msgs.iter_mut().for_each(|message| self.rest.mark(message));
        let mut ready = self.raw.ready();
        let mut messages = well_formed(ready.take_messages());
        let after = well_formed(ready.take_persisted_messages());
        let committed = ready.take_committed_entries();
        let reads = ready.take_read_states();
        let snapshot = (!ready.snapshot().is_empty()).then(|| Box::new(ready.snapshot().clone()));
        let persist = Persist {
            number: ready.number(),
            // See `Held::hold_committed`.
            must_sync: ready.must_sync() || committed.iter().any(is_change),
            hard_state: ready.hs().cloned(),
            entries: ready.take_entries(),
            snapshot: snapshot.clone(),
        };
        let window = self.raw.mut_store();
        if let Some(snapshot) = &persist.snapshot {
            window.restore(snapshot);
            self.held.drop_committed();
        }
        window.append(&persist.entries);
        if let Some(state) = &persist.hard_state {
            window.set_hard_state(state);
        }
        self.raw.advance_append_async(ready);
        // The flush is recorded first, so that this batch's own messages and entries wait for it.
        if persist.must_sync {
            self.held.flush_begins(persist.number);
        }
        self.held.hold_committed(committed);
        messages.extend(self.held.hold_promises(after));
        // Send before the flush, so that the leader's disk works in parallel with its followers' (thesis, 10.2.1).
        if !messages.is_empty() {
            commands.push(Command::Send(messages));
        }
        commands.push(Command::Persist(persist));
        commands.extend(snapshot.map(Command::Restore));
        commands.extend(
            reads
                .into_iter()
                .map(|read| Command::Read { context: read.request_ctx, index: read.index }),
        );
    }

    /// Splits committed entries at membership changes, which the core applies to itself at once.
    fn apply(&mut self, committed: Vec<Entry>, commands: &mut Vec<Command>) {
        let mut batch = Vec::with_capacity(committed.len());
        for entry in committed {
            let change = is_change(&entry).then(|| self.change(&entry)).flatten();
            let index = entry.index;
            batch.push(entry);
            if let Some(change) = change {
                commands.push(Command::Apply(std::mem::take(&mut batch)));
                commands.push(Command::Membership { index, change });
            }
        }
        if !batch.is_empty() {
            commands.push(Command::Apply(batch));
        }
    }

    fn change(&mut self, entry: &Entry) -> Option<MemberChange> {
        // An entry that neither our nor SwarmKit's versions write is ignored on all members alike.
        let change = MemberChange::of(entry)?;
        let members = match change {
            // The voters stay the same.
            MemberChange::Updated { .. } => return Some(change),
            _ => self.raw.apply_conf_change(&change.to_raft()).ok()?,
        };
        if let MemberChange::Added { id, .. } = change {
            let ticks_left = self.raw.raft.election_timeout() * NEWCOMER_TIMEOUTS;
            self.newcomer = self.is_leader().then_some(Newcomer { id, ticks_left });
        }
        if self.is_leader() && !members.voters.contains(&self.id()) {
            // The `raft` crate leaves a removed leader in its role, and panics when that leader commits another entry.
            // This leader may not have proposed the change itself: the entry may be from an earlier one.
            self.raw.raft.bcast_append();
            self.raw.raft.become_follower(self.term(), raft::INVALID_ID);
        }
        Some(change)
    }

    fn ensure_leader(&self) -> Result<(), RaftError> {
        if self.is_leader() { Ok(()) } else { Err(RaftError::NotLeader { leader: self.leader() }) }
    }

    /// The member's raft ID.
    pub fn id(&self) -> u64 {
        self.raw.raft.id
    }

    /// The current term, vote and commit, which are on disk or about to be written.
    pub fn hard_state(&self) -> HardState {
        self.raw.raft.hard_state()
    }

    /// The leader's raft ID, if known.
    pub fn leader(&self) -> Option<u64> {
        Some(self.raw.raft.leader_id).filter(|id| *id != raft::INVALID_ID)
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// Follower, candidate or leader.
    pub fn role(&self) -> StateRole {
        self.raw.raft.state
    }

    /// Whether this member leads.
    pub fn is_leader(&self) -> bool {
        self.role() == StateRole::Leader
    }

    /// The members, according to the applied changes.
    pub fn members(&self) -> ConfState {
        self.raw.raft.prs().conf().to_conf_state()
    }

    /// Whether this member is the only voter.
    pub fn is_alone(&self) -> bool {
        self.raw.raft.promotable() && self.raw.raft.prs().is_singleton()
    }

    /// The index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        self.raw.raft.raft_log.applied()
    }

    /// The index of the last entry known to be committed.
    pub fn committed_index(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    /// The term of the entry at `index`, if the log has it.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.raw.raft.raft_log.term(index).ok().filter(|term| *term != 0)
    }

    /// The entries in memory: all that are not compacted.
    pub fn window_entries(&self) -> Vec<Entry> {
        self.raw.store().all()
    }

    /// The size of the entries in memory.
    pub fn window_bytes(&self) -> u64 {
        self.raw.store().bytes()
    }

    /// The index of the first entry that is not compacted.
    pub fn first_index(&self) -> u64 {
        self.raw.store().first_index().unwrap_or_default()
    }

    /// The position of the last entry in the log.
    pub fn last(&self) -> Position {
        let log = &self.raw.raft.raft_log;
        Position { index: log.last_index(), term: log.last_term() }
    }
}

/// Whether this is an append whose entries don't follow the index that it names. Its receiver would acknowledge entries
/// that it lacks, or panic.
///
/// With `batch_append`, the `raft` crate adds entries to an empty append even if it has meanwhile gone back to an
/// earlier index. Leaders of earlier versions send the result. Dropping it is safe, since Raft repeats lost appends.
fn is_malformed(message: &Message) -> bool {
    let mut entries = message.entries.iter().zip(1..);
    message.get_msg_type() == MessageType::MsgAppend
        && entries.any(|(entry, offset)| entry.index.checked_sub(offset) != Some(message.index))
}

fn well_formed(mut messages: Vec<Message>) -> Vec<Message> {
    messages.retain(|message| !is_malformed(message));
    messages
}

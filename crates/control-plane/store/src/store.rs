//! The store of a manager: committed tables for readers, proposed tables for the writer, and the transactions in
//! between.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use swarm_proto::v1::{InternalRaftRequest, StoreSnapshot};
use tokio::sync::{Notify, oneshot, watch};
use tracing::debug;

use crate::change::Change;
use crate::entry;
use crate::error::Error;
use crate::feed::Feed;
use crate::metrics;
use crate::object::Kind;
use crate::proposer::{Fate, Proposal, Proposer};
use crate::tables::Tables;
use crate::transaction::Transaction;
use crate::watch::{Commit, Watch, Watchers};

/// Transactions that take longer are logged.
const SLOW_WRITE: Duration = Duration::from_millis(100);

/// A handle to the manager's store; clones share it.
#[derive(Clone)]
pub struct Store {
    shared: Arc<SharedStore>,
}

/// The state behind all handles.
pub(crate) struct SharedStore {
    committed: Arc<ArcSwap<Tables>>,
    /// Lock order: `writer` before `pending`. Appliers take only `pending`, so a long plan never delays commits.
    writer: Mutex<Writer>,
    /// Async tasks take this before `writer`, so that at most one of the runtime's threads blocks on `writer`.
    turn: tokio::sync::Mutex<()>,
    pending: Mutex<VecDeque<Pending>>,
    /// By ticket, the clients that wait for the [`Fate`] of a write from an earlier leadership.
    undecided: Mutex<BTreeMap<u64, oneshot::Sender<Result<(), Error>>>>,
    watchers: Watchers,
    fed: Notify,
    /// The control loops have handled all changes up to this version.
    settled: watch::Sender<u64>,
    /// The nodes have applied all removals of endpoints up to this version.
    followed: watch::Sender<u64>,
    proposer: Arc<dyn Proposer>,
    clock: fn() -> SystemTime,
}

/// The one writer's state.
#[derive(Default)]
struct Writer {
    proposed: Tables,
    leading: bool,
    ticket_last: u64,
    feed: Feed,
}

/// Reports the commit of a transaction.
type Receipt = oneshot::Receiver<Result<(), Error>>;

/// Who has asked for a transaction.
#[derive(Clone, Copy)]
enum Origin {
    /// One of the leader's duties, which end with its leadership.
    Leader,
    /// A client, which needs the outcome even if the leader changes.
    Client,
}

/// A proposed transaction that is not committed yet.
struct Pending {
    ticket: u64,
    /// The state after the transaction: committing it swaps one pointer.
    tables: Tables,
    changes: Arc<[Change]>,
    answer: oneshot::Sender<Result<(), Error>>,
    origin: Origin,
    /// Refusals that rest on this transaction, and so wait for its commit.
    dependents: Vec<oneshot::Sender<()>>,
    /// Used only for metrics.
    proposed: Instant,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("version", &self.view().version()).finish_non_exhaustive()
    }
}

impl fmt::Debug for SharedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Shared")
    }
}

impl Store {
    /// An empty store that follows; it accepts writes after [`Store::became_leader`].
    pub fn new(proposer: Arc<dyn Proposer>) -> Self {
        Self::with_clock(proposer, SystemTime::now)
    }

    /// Like [`Store::new`], but with this clock for the objects' timestamps.
    pub fn with_clock(proposer: Arc<dyn Proposer>, clock: fn() -> SystemTime) -> Self {
        let shared = SharedStore {
            committed: Arc::default(),
            writer: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            pending: Mutex::default(),
            undecided: Mutex::default(),
            watchers: Watchers::default(),
            fed: Notify::new(),
            settled: watch::Sender::new(0),
            followed: watch::Sender::new(0),
            proposer,
            clock,
        };
        Self { shared: Arc::new(shared) }
    }

    /// The committed state.
    pub fn view(&self) -> Tables {
        Tables::clone(&self.shared.committed.load())
    }

    /// The committed cluster object. This is cheaper than a [view](Self::view).
    pub fn cluster(&self) -> Option<Arc<swarm_proto::v1::Cluster>> {
        self.shared.committed.load().cluster().cloned()
    }

    /// Watches every commit from now on that changes one of these tables.
    pub fn watch(&self, tables: &'static [Kind]) -> Watch {
        self.shared.watchers.add(self.shared.committed.clone(), tables)
    }

    /// The committed state, and a watch of every later commit that changes one of these tables, without a gap.
    pub fn view_and_watch(&self, tables: &'static [Kind]) -> (Tables, Watch) {
        let pending = self.pending();
        let watch = self.watch(tables);
        let view = self.view();
        drop(pending);
        (view, watch)
    }

    /// Runs a transaction on the newest proposed state and waits until it is committed. A closure that fails or changes
    /// nothing writes nothing to the log.
    ///
    /// # Errors
    /// The closure's error; otherwise [`Error::NotLeader`], [`Error::LeadershipLost`] or [`Error::Log`].
    pub async fn update<R, E: From<Error>>(
        &self,
        transact: impl FnOnce(&mut Transaction<'_>) -> Result<R, E>,
    ) -> Result<R, E> {
        let (result, committed) = self.propose_in_turn(transact).await?;
        if let Some(committed) = committed {
            committed.await.unwrap_or(Err(Error::LeadershipLost))?;
        }
        Ok(result)
    }

    /// Like [`Store::transact_for_client`], but limits the size of the change, since requests have no limit of their own.
    ///
    /// # Errors
    /// Those of [`Store::transact_for_client`], [`Error::TooLarge`] and [`Error::DiskFull`].
    pub async fn update_for_client<R, E: From<Error>>(
        &self,
        transact: impl FnOnce(&mut Transaction<'_>) -> Result<R, E>,
    ) -> Result<R, E> {
        let bounded = |transaction: &mut Transaction<'_>| {
            let result = transact(transaction)?;
            transaction.check_client_limit(&*self.shared.proposer)?;
            Ok(result)
        };
        self.transact_for_client(bounded).await
    }

    /// Like [`Store::update`], for a client's request. A refusal waits until the state that it rests on is committed,
    /// since that state may never come to be. If the leader changes, the write waits for its [`Fate`].
    ///
    /// # Errors
    /// Those of [`Store::update`]. After [`Error::NotLeader`], the write has had no effect, and never will.
    pub async fn transact_for_client<R, E: From<Error>>(
        &self,
        transact: impl FnOnce(&mut Transaction<'_>) -> Result<R, E>,
    ) -> Result<R, E> {
        let mut grounds = None;
        let turn = self.shared.turn.lock().await;
        let proposed = self.propose_as(Origin::Client, |transaction| {
            transact(transaction).inspect_err(|_| grounds = self.commit_of_pending())
        });
        drop(turn);
        if let Some(grounds) = grounds {
            grounds.await.map_err(|_| Error::NotLeader)?;
        }
        let (result, committed) = proposed?;
        if let Some(committed) = committed {
            committed.await.unwrap_or(Err(Error::LeadershipLost))?;
        }
        Ok(result)
    }

    /// Reports when everything proposed so far is committed, and fails if it is dropped. `None` if nothing is pending.
    fn commit_of_pending(&self) -> Option<oneshot::Receiver<()>> {
        let (sender, committed) = oneshot::channel();
        self.pending().back_mut()?.dependents.push(sender);
        Some(committed)
    }

    /// Like [`Store::propose`], but queues async callers in order, so that they don't block a thread while they wait
    /// for the writer.
    ///
    /// # Errors
    /// Those of [`Store::propose`].
    pub async fn propose_in_turn<R, E: From<Error>>(
        &self,
        transact: impl FnOnce(&mut Transaction<'_>) -> Result<R, E>,
    ) -> Result<(R, Option<Receipt>), E> {
        let _turn = self.shared.turn.lock().await;
        self.propose(transact)
    }

    /// Like [`Store::update`], but doesn't wait: the receiver reports the commit; `None` if nothing changed.
    ///
    /// # Errors
    /// The closure's error; otherwise [`Error::NotLeader`] or [`Error::Log`].
    pub fn propose<R, E: From<Error>>(
        &self,
        transact: impl FnOnce(&mut Transaction<'_>) -> Result<R, E>,
    ) -> Result<(R, Option<Receipt>), E> {
        self.propose_as(Origin::Leader, transact)
    }

    fn propose_as<R, E: From<Error>>(
        &self,
        origin: Origin,
        transact: impl FnOnce(&mut Transaction<'_>) -> Result<R, E>,
    ) -> Result<(R, Option<Receipt>), E> {
        let mut guard = self.writer();
        let writer = &mut *guard;
        if !writer.leading {
            return Err(Error::NotLeader.into());
        }
        let now = (self.shared.clock)();
        let start = Instant::now();
        let mut transaction = Transaction::new(writer.proposed.clone(), now, &mut writer.feed);
        let result = transact(&mut transaction)?;
        let parts = transaction.into_parts();
        Ok((result, self.submit(writer, origin, parts, start)?))
    }

    /// Proposes the outcome of a transaction. This part is not generic, so it is compiled only once.
    fn submit(
        &self,
        writer: &mut Writer,
        origin: Origin,
        (tables, changes, version, unfed): (Tables, Vec<Change>, u64, bool),
        start: Instant,
    ) -> Result<Option<Receipt>, Error> {
        if changes.is_empty() {
            return Ok(None);
        }
        let changes: Arc<[Change]> = changes.into();
        writer.ticket_last += 1;
        let ticket = writer.ticket_last;
        let body = entry::body(ticket, version, &changes);
        let (answer, committed) = oneshot::channel();
        let proposed = Instant::now();
        metrics::WRITE.observe((proposed - start).as_secs_f64());
        if proposed - start >= SLOW_WRITE {
            debug!(took = ?proposed - start, changes = changes.len(), "a slow transaction blocked other writers");
        }
        self.pending().push_back(Pending {
            ticket,
            tables: tables.clone(),
            changes: changes.clone(),
            answer,
            origin,
            dependents: Vec::new(),
            proposed,
        });
        if let Err(error) = self.shared.proposer.propose(Proposal { ticket, body }) {
            self.pending().retain(|pending| pending.ticket != ticket);
            return Err(error.into());
        }
        writer.proposed = tables;
        if !unfed {
            writer.feed.push(&changes);
            self.shared.fed.notify_one();
        }
        Ok(Some(committed))
    }

    /// The log has committed this store's own proposal, which must be the oldest outstanding one.
    ///
    /// # Panics
    /// If commits arrive out of order: the tables could no longer be trusted.
    pub fn committed(&self, ticket: u64) {
        let mut pending = self.pending();
        let Some(first) = pending.pop_front() else {
            panic!("commit of ticket {ticket}, but no proposal is outstanding");
        };
        assert_eq!(first.ticket, ticket, "commits arrive in the order of their proposals");
        metrics::COMMIT.observe(first.proposed.elapsed().as_secs_f64());
        self.publish(first.tables, first.changes, false);
        drop(pending);
        // The caller may be gone; its write is committed regardless.
        let _ = first.answer.send(Ok(()));
        for dependent in first.dependents {
            let _ = dependent.send(());
        }
    }

    /// The log has committed an entry that this store did not propose: another leader's, or one from before a restart.
    ///
    /// # Errors
    /// [`Error::Undecodable`] if the body is not an `InternalRaftRequest` with known actions; nothing is changed then.
    pub fn apply(&self, body: &[u8]) -> Result<(), Error> {
        self.apply_all([body])
    }

    /// Like [`Store::apply`] for consecutive entries. Watchers get one commit, in which an object may change repeatedly.
    ///
    /// # Errors
    /// Those of [`Store::apply`]; no entry is applied then.
    pub fn apply_all<'a>(&self, bodies: impl IntoIterator<Item = &'a [u8]>) -> Result<(), Error> {
        let mut writer = self.writer();
        let pending = self.pending();
        let mut tables = self.view();
        let mut changes = Vec::new();
        for body in bodies {
            let request = InternalRaftRequest::decode(body)
                .map_err(|_| Error::Undecodable { what: "log entry" })?;
            for action in request.action {
                changes.extend(tables.follow(action)?);
            }
        }
        if pending.is_empty() {
            writer.proposed = tables.clone();
            writer.feed.restart();
        }
        self.publish(tables, changes.into(), false);
        Ok(())
    }

    /// Replaces the state with a snapshot's; watchers get a resync.
    pub fn restore(&self, snapshot: StoreSnapshot) {
        let tables = Tables::from_snapshot(snapshot);
        let mut writer = self.writer();
        let pending = self.pending();
        writer.proposed = tables.clone();
        writer.feed.restart();
        self.publish(tables, Arc::new([]), true);
        drop(pending);
    }

    /// This member is now the leader and has applied everything committed before. `index` is the last applied log
    /// index: versions continue from there, so that none is ever reused.
    pub fn became_leader(&self, index: u64) {
        let mut writer = self.writer();
        let pending = self.pending();
        let mut tables = self.view();
        tables.version = tables.version.max(index);
        // Readers see this version too, so that they can wait for it without a write.
        self.shared.committed.store(Arc::new(tables.clone()));
        drop(pending);
        writer.proposed = tables;
        writer.leading = true;
        writer.feed.restart();
        self.shared.fed.notify_one();
    }

    /// This member is no longer the leader: drops proposals that are not committed, and notifies their callers. Clients
    /// go on waiting, for [`Store::decided`] or [`Store::abandon_undecided`].
    pub fn lost_leadership(&self) {
        let mut writer = self.writer();
        let dropped: Vec<Pending> = self.pending().drain(..).collect();
        writer.leading = false;
        writer.proposed = self.view();
        writer.feed.restart();
        drop(writer);
        for pending in dropped {
            match pending.origin {
                Origin::Client => {
                    self.shared.undecided.lock().insert(pending.ticket, pending.answer);
                }
                Origin::Leader => {
                    // The caller may be gone and need no answer.
                    let _ = pending.answer.send(Err(Error::LeadershipLost));
                }
            }
        }
    }

    /// Tells a client what has become of a write that was outstanding at [`Store::lost_leadership`].
    pub fn decided(&self, ticket: u64, fate: Fate) {
        let Some(answer) = self.shared.undecided.lock().remove(&ticket) else { return };
        // The client may be gone.
        let _ = answer.send(match fate {
            Fate::Committed => Ok(()),
            Fate::Dropped => Err(Error::NotLeader),
            Fate::Unknown => Err(Error::LeadershipLost),
        });
    }

    /// Like [`Store::decided`] with [`Fate::Unknown`], for all waiting clients.
    pub fn abandon_undecided(&self) {
        self.shared.undecided.lock().clear();
    }

    /// Whether this store accepts writes.
    pub fn is_leading(&self) -> bool {
        self.writer().leading
    }

    /// Starts collecting changes for a control-loop driver, which takes them with [`Transaction::drain_feed`].
    pub fn attach_feed(&self) {
        self.writer().feed.attach();
        self.shared.fed.notify_one();
    }

    /// The proposed tables and the time, for loops that restart from them; later changes come from
    /// [`Transaction::drain_feed`]. `None` if the loops know everything up to the feed, unless they `must` restart.
    pub fn begin_feed(&self, must: bool) -> Option<(Tables, SystemTime)> {
        let mut writer = self.writer();
        if !must && !writer.feed.needs_resync() {
            return None;
        }
        writer.feed.begin();
        Some((writer.proposed.clone(), (self.shared.clock)()))
    }

    /// Stops the collection that [`Store::attach_feed`] started.
    pub fn detach_feed(&self) {
        self.writer().feed.detach();
    }

    /// Waits until the feed has something new.
    pub async fn fed(&self) {
        self.shared.fed.notified().await;
    }

    /// The control loops have handled every change up to this version, and their writes are committed.
    pub fn note_settled(&self, version: u64) {
        self.shared.settled.send_if_modified(|settled| {
            let is_newer = *settled < version;
            *settled = version.max(*settled);
            is_newer
        });
    }

    /// Waits until the control loops have handled every change up to this version: forever if there are no loops.
    pub async fn settled(&self, version: u64) {
        // The sender lives as long as this store.
        let _ = self.shared.settled.subscribe().wait_for(|settled| *settled >= version).await;
    }

    /// The nodes that follow overlay networks have applied all removals up to this version, or have run out of time.
    pub fn note_followed(&self, version: u64) {
        self.shared
            .followed
            .send_if_modified(|followed| std::mem::replace(followed, version) != version);
    }

    /// The version of the last [`Store::note_followed`], and its changes.
    pub fn followed(&self) -> watch::Receiver<u64> {
        self.shared.followed.subscribe()
    }

    pub(crate) fn downgrade(&self) -> Weak<SharedStore> {
        Arc::downgrade(&self.shared)
    }

    pub(crate) fn from_shared(shared: Arc<SharedStore>) -> Self {
        Self { shared }
    }

    /// Publishes a new committed state and notifies the watchers. The caller holds `pending`, which orders commits.
    fn publish(&self, tables: Tables, changes: Arc<[Change]>, resync: bool) {
        self.shared.committed.store(Arc::new(tables.clone()));
        self.shared.watchers.notify(&Commit { tables, changes, resync });
    }

    // A panic in a closure leaves the state behind both locks unchanged: it is assigned after everything that can fail.
    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.shared.writer.lock()
    }

    fn pending(&self) -> MutexGuard<'_, VecDeque<Pending>> {
        self.shared.pending.lock()
    }
}

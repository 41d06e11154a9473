//! Delivers the messages of one queue to one member, in order, without waiting for the receipts of earlier ones.
//!
//! An idle sender sends probes. They measure the round trip, and keep the connection ready for an election.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message as _;
use swarm_proto::raftpb::{Message, MessageType};
use swarm_raft::Outgoing;
use tokio::sync::mpsc;
use tokio::time::{sleep, sleep_until, timeout, timeout_at};
use tonic::Status;
use tracing::{debug, error, trace};

use super::chunks::{CHUNK_BYTES_MAX, split};
use super::connection::{Connection, no_answer};
use super::contact::{Contact, Kind};
use super::denial::denies_membership;
use super::lane::Lane;
use super::merge::merged;
use super::receipts::{Awaited, time_limit};
use super::transport_state::TransportState;

/// A sender that has sent nothing for this long connects, and sends a probe if one is needed.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The time for a message in chunks, in addition to that for its bytes.
const CHUNKS_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay after a member says that this one was removed. It may say so for days.
const DENIED_PAUSE: Duration = Duration::from_millis(500);
/// The maximum number of messages to take from the queue at once and merge.
const BATCH_MAX: usize = 64;

/// Delivers the messages of one queue.
pub(super) struct Sender {
    shared: Arc<TransportState>,
    raft_id: u64,
    lane: Lane,
    contact: Arc<Contact>,
    queue: mpsc::Receiver<Outgoing>,
    /// Messages that were taken from the queue, and are not sent yet.
    batch: VecDeque<Message>,
    connection: Option<Connection>,
    next_probe: Instant,
}

/// Why a connection is given up.
enum Failure {
    /// A message was lost with it.
    Lost(Status),
    /// It carried only probes, which say nothing about a member's standing.
    Idle(Status),
}

impl Sender {
    pub(super) fn new(
        shared: Arc<TransportState>,
        raft_id: u64,
        lane: Lane,
        contact: Arc<Contact>,
        queue: mpsc::Receiver<Outgoing>,
    ) -> Self {
        Self {
            shared,
            raft_id,
            lane,
            contact,
            queue,
            batch: VecDeque::new(),
            connection: None,
            next_probe: Instant::now(),
        }
    }

    /// Delivers messages until the queue is closed.
    pub(super) async fn run(mut self) {
        while !self.queue.is_closed() {
            if let Err(failure) = self.step().await {
                self.failed(failure).await;
            }
        }
    }

    /// Sends the next message, or waits for the next event.
    async fn step(&mut self) -> Result<(), Failure> {
        let has_room = self.has_room();
        if has_room && let Some(message) = self.batch.pop_front() {
            let is_snapshot = is_snapshot(&message);
            let sent = self.send(message).await;
            if is_snapshot {
                self.shared.report_snapshot(self.raft_id, sent.is_ok());
            }
            return sent.map_err(Failure::Lost);
        }
        let deadline = self.deadline();
        let mut waiting = Vec::new();
        tokio::select! {
            biased;
            receipt = next_receipt(self.connection.as_mut()) => match receipt {
                Ok(request) if request.is_probe => self.confirmed(request).map_err(Failure::Idle),
                Ok(request) => self.confirmed(request).map_err(Failure::Lost),
                Err(status) => Err(self.failure(status)),
            },
            () = sleep_until(deadline.unwrap_or(self.next_probe).into()) => match deadline {
                Some(_) => Err(self.failure(no_answer())),
                None => self.probe().await.map_err(Failure::Idle),
            },
            // While there is no room, messages stay in the queue, where they can be merged.
            _ = self.queue.recv_many(&mut waiting, BATCH_MAX), if has_room => {
                self.batch = merged(waiting.iter().filter_map(decode).collect()).into();
                Ok(())
            }
        }
    }

    fn has_room(&self) -> bool {
        let Some(connection) = &self.connection else { return true };
        // A stock manager serves calls concurrently, so an append could overtake the one before it.
        let must_wait = self.lane == Lane::Bulk
            && connection.is_stock() == Some(true)
            && connection.receipts().awaits_message();
        connection.receipts().has_room() && !must_wait
    }

    /// When the next receipt is overdue, if one is awaited.
    fn deadline(&self) -> Option<Instant> {
        self.connection
            .as_ref()?
            .receipts()
            .deadline(self.lane.timeout(), self.contact.round_trip())
    }

    /// The time for the member's machine to accept a connection.
    fn accept_limit(&self) -> Duration {
        self.contact.patience().limit(self.lane.timeout())
    }

    async fn probe(&mut self) -> Result<(), Status> {
        let limit = self.accept_limit();
        let connection = self.current_connection()?;
        let connection = self.connection.insert(connection);
        tokio::select! {
            biased;
            opened = connection.opened(limit) => {
                opened?;
                if self.contact.needs_probe(connection.receipts().last_request(), Instant::now()) {
                    connection.send(None);
                }
            }
            Some(outgoing) = self.queue.recv() => {
                self.batch.extend(decode(&outgoing));
                // The member may have returned just now, and TCP repeats an unanswered attempt only after a second.
                self.connection.take_if(|connection| !connection.is_accepted());
            }
        }
        self.next_probe = Instant::now() + PROBE_INTERVAL;
        Ok(())
    }

    async fn send(&mut self, message: Message) -> Result<(), Status> {
        let Some(message) = self.admit(message) else { return Ok(()) };
        let limit = self.accept_limit();
        let connection = self.current_connection()?;
        let connection = self.connection.insert(connection);
        connection.opened(limit).await?;
        self.next_probe = Instant::now() + PROBE_INTERVAL;
        if !is_snapshot(&message) && message.encoded_len() <= CHUNK_BYTES_MAX {
            connection.send(Some(message));
            return Ok(());
        }
        let joins_entries = connection.is_stock() == Some(false);
        for chunks in split(message, joins_entries, CHUNK_BYTES_MAX) {
            match <[Message; 1]>::try_from(chunks) {
                Ok([whole]) if !is_snapshot(&whole) => {
                    while !self.has_room() {
                        self.await_receipt().await?;
                    }
                    self.open_connection()?.send(Some(whole));
                }
                Ok(one) => self.stream(one.into()).await?,
                Err(chunks) => self.stream(chunks).await?,
            }
        }
        Ok(())
    }

    /// Returns the message to send, if any. Our own managers need no flow control, since their queues are short.
    fn admit(&self, message: Message) -> Option<Message> {
        match self.contact.kind() {
            Kind::Stock => {
                let round_trip = self.contact.round_trip();
                self.contact.heartbeats.lock().admit(message, Instant::now(), round_trip)
            }
            Kind::Ours | Kind::Silent => Some(message),
        }
    }

    /// Delivers a message in chunks. They take a call of their own, which must not overtake earlier appends.
    async fn stream(&mut self, chunks: Vec<Message>) -> Result<(), Status> {
        let connection = self.open_connection()?;
        if connection.receipts().has_waived() {
            connection.send(None);
        }
        while self.deadline().is_some() {
            self.await_receipt().await?;
        }
        let bytes = chunks.iter().map(Message::encoded_len).sum();
        let limit = time_limit(CHUNKS_TIMEOUT, bytes, self.contact.round_trip());
        let call = self.open_connection()?.stream(chunks);
        timeout(limit, call).await.map_err(|_| no_answer())??;
        self.check_member()?;
        self.note_contact();
        Ok(())
    }

    async fn await_receipt(&mut self) -> Result<(), Status> {
        let Some(deadline) = self.deadline() else { return Ok(()) };
        let receipt = timeout_at(deadline.into(), self.open_connection()?.receipt()).await;
        self.confirmed(receipt.map_err(|_| no_answer())??)
    }

    /// Processes the receipt for a request.
    fn confirmed(&self, request: Awaited) -> Result<(), Status> {
        self.check_member()?;
        if let Some(connection) = &self.connection {
            self.contact.set_disk(connection.disk());
            self.contact.set_stock(connection.is_stock() == Some(true));
        }
        // The time of an append depends on its size.
        if self.lane == Lane::Small || (request.is_probe && request.bytes == 0) {
            self.contact.note_round_trip(request.sent_at, Instant::now());
        }
        // A manager answers a probe even if its member does not run.
        if !request.is_probe {
            self.note_contact();
        }
        Ok(())
    }

    /// Checks who has answered, since a stock manager silently accepts messages for other members.
    fn check_member(&self) -> Result<(), Status> {
        let Some(node_id) = self.shared.node_id(self.raft_id) else { return Ok(()) };
        if self.connection.as_ref().is_some_and(|connection| connection.is_answered_by(&node_id)) {
            Ok(())
        } else {
            Err(Status::unavailable("another node has the member's address"))
        }
    }

    fn note_contact(&self) {
        self.contact.note(Instant::now());
        match self.connection.as_ref().and_then(Connection::is_stock) {
            Some(true) => self.contact.set_kind(Kind::Stock),
            Some(false) => self.contact.set_kind(Kind::Ours),
            None => {}
        }
        self.shared.note_contact(self.raft_id);
    }

    fn failure(&self, status: Status) -> Failure {
        if self.connection.as_ref().is_some_and(|connection| connection.receipts().awaits_message())
        {
            Failure::Lost(status)
        } else {
            Failure::Idle(status)
        }
    }

    async fn failed(&mut self, failure: Failure) {
        // A dead connection may appear alive for a long time. A new one does not.
        self.connection = None;
        self.next_probe = Instant::now() + PROBE_INTERVAL;
        let status = match failure {
            Failure::Lost(status) => status,
            Failure::Idle(status) => {
                return trace!(raft.id = self.raft_id, lane = ?self.lane, %status, "a probe failed");
            }
        };
        debug!(raft.id = self.raft_id, lane = ?self.lane, %status, "a message was lost");
        self.contact.note_failure();
        if denies_membership(&status) {
            self.shared.note_denial(self.raft_id);
            sleep(DENIED_PAUSE).await;
        }
        self.shared.lost(self.raft_id, false);
        self.drop_stale();
    }

    /// Messages that queued up while one was lost are outdated. Raft starts again from the current state.
    fn drop_stale(&mut self) {
        let queued = std::iter::from_fn(|| self.queue.try_recv().ok());
        let snapshots = self.batch.drain(..).filter(is_snapshot).count()
            + queued.filter(|outgoing| outgoing.is_snapshot).count();
        (0..snapshots).for_each(|_| self.shared.lost(self.raft_id, true));
    }

    fn open_connection(&mut self) -> Result<&mut Connection, Status> {
        self.connection.as_mut().ok_or_else(|| Status::unavailable("the connection was closed"))
    }

    /// Takes the connection if it still leads to the member, and otherwise creates one.
    fn current_connection(&mut self) -> Result<Connection, Status> {
        let addr = self.shared.address(self.raft_id);
        let addr = addr.ok_or_else(|| Status::unavailable("the member's address is unknown"))?;
        if let Some(connection) = self.connection.take().filter(|known| known.leads_to(&addr)) {
            return Ok(connection);
        }
        // Log entries may only go to the member itself. Votes may also reach another node at its address, which can
        // then answer that this member was removed.
        let node_id = match self.lane {
            Lane::Bulk => self.shared.node_id(self.raft_id),
            Lane::Small => None,
        };
        Connection::new(addr, node_id, &self.shared.own_addr.lock(), self.shared.materials.clone())
    }
}

/// Waits for the next receipt on the connection, or for ever if there is none.
async fn next_receipt(connection: Option<&mut Connection>) -> Result<Awaited, Status> {
    match connection {
        Some(connection) => connection.receipt().await,
        None => std::future::pending().await,
    }
}

/// Decodes a message from the transport. The Raft thread only writes valid ones.
fn decode(outgoing: &Outgoing) -> Option<Message> {
    let message = Message::decode(outgoing.body.as_slice());
    message.inspect_err(|error| error!(%error, "failed to decode this member's own message")).ok()
}

fn is_snapshot(message: &Message) -> bool {
    message.r#type() == MessageType::MsgSnap
}

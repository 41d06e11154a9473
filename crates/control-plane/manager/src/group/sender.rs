//! Delivers the messages of one queue to one member, one after the other.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message as _;
use swarm_proto::raftpb::{Message, MessageType};
use swarm_proto::v1::StreamRaftMessageRequest;
use swarm_raft::Outgoing;
use tokio::sync::{mpsc, watch};
use tokio_stream::StreamExt as _;
use tonic::Status;
use tracing::{debug, error};

use super::chunks::{CHUNK_BYTES_MAX, split};
use super::connection::Connection;
use super::contact::{Contact, Kind};
use super::denial::denies_membership;
use super::merge::merged;
use super::transport_state::TransportState;

/// If a member does not accept a heartbeat within this time, the sender opens a new connection. That is early enough
/// for the member not to miss a leader that was unreachable for a moment. TCP itself would wait longer after each lost
/// packet.
const SMALL_TIMEOUT: Duration = Duration::from_millis(500);
/// The same for an append (SwarmKit's `SendTimeout`). The time increases with the number of chunks.
const BULK_TIMEOUT: Duration = Duration::from_secs(2);
/// A snapshot is cancelled if the receiver accepts no chunk for this long.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay after a member says that this one was removed. It may say so for days.
const DENIED_PAUSE: Duration = Duration::from_millis(500);
/// The maximum number of messages to take from the queue at once and merge.
const BATCH_MAX: usize = 64;

/// The two queues of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// Heartbeats, votes and answers.
    Small,
    /// Appends and snapshots. They share a queue, since the receiver refuses appends out of order.
    Bulk,
}

impl Lane {
    /// The lane for a message. The encoded message starts with its type.
    pub(super) fn of(message: &Outgoing) -> Self {
        const APPEND: u8 = MessageType::MsgApp as u8;
        const SNAPSHOT: u8 = MessageType::MsgSnap as u8;
        match message.body.as_slice() {
            // Field 1, a number.
            [8, APPEND | SNAPSHOT, ..] => Self::Bulk,
            _ => Self::Small,
        }
    }
}

/// Delivers the messages of one queue.
pub(super) struct Sender {
    shared: Arc<TransportState>,
    raft_id: u64,
    lane: Lane,
    contact: Arc<Contact>,
    connection: Option<Connection>,
}

impl Sender {
    pub(super) fn new(
        shared: Arc<TransportState>,
        raft_id: u64,
        lane: Lane,
        contact: Arc<Contact>,
    ) -> Self {
        Self { shared, raft_id, lane, contact, connection: None }
    }

    /// Delivers messages until the queue is closed.
    pub(super) async fn run(mut self, mut messages: mpsc::Receiver<Outgoing>) {
        let mut waiting = Vec::new();
        while messages.recv_many(&mut waiting, BATCH_MAX).await > 0 {
            let decoded = waiting.drain(..).filter_map(|outgoing| decode(&outgoing));
            let mut batch = VecDeque::from(merged(decoded.collect()));
            while let Some(message) = batch.pop_front() {
                let Some(message) = self.admit(message) else { continue };
                let is_snapshot = is_snapshot(&message);
                match self.deliver(message).await {
                    // A stock manager silently accepts messages for other members.
                    Ok(()) if !self.is_answered_by_member() => {
                        debug!(raft.id = self.raft_id, lane = ?self.lane, "another node has the member's address");
                        self.shared.lost(self.raft_id, is_snapshot);
                    }
                    Ok(()) => {
                        self.contact.note(Instant::now());
                        match self.connection.as_ref().and_then(Connection::is_stock) {
                            Some(true) => self.contact.set_kind(Kind::Stock),
                            Some(false) => self.contact.set_kind(Kind::Ours),
                            None => {}
                        }
                        self.shared.note_contact(self.raft_id);
                        if is_snapshot {
                            self.shared.snapshot_arrived(self.raft_id);
                        }
                    }
                    Err(status) => {
                        debug!(raft.id = self.raft_id, lane = ?self.lane, %status, "a message was lost");
                        self.failed(&status).await;
                        self.shared.lost(self.raft_id, is_snapshot);
                        self.drop_stale(&mut batch, &mut messages);
                    }
                }
            }
        }
    }

    /// Returns the message to send, if any. Our own managers need no flow control, since their queues are short.
    fn admit(&self, message: Message) -> Option<Message> {
        match self.contact.kind() {
            Kind::Stock => self.contact.heartbeats.lock().admit(message, Instant::now()),
            Kind::Ours | Kind::Silent => Some(message),
        }
    }

    fn is_answered_by_member(&self) -> bool {
        let node_id = self.shared.node_id(self.raft_id);
        let connection = self.connection.as_ref();
        node_id.is_none_or(|node_id| {
            connection.is_some_and(|connection| connection.is_answered_by(&node_id))
        })
    }

    /// Messages that queued up while one was lost are outdated. Raft starts again from the current state.
    fn drop_stale(&self, batch: &mut VecDeque<Message>, messages: &mut mpsc::Receiver<Outgoing>) {
        let queued = std::iter::from_fn(|| messages.try_recv().ok());
        let snapshots = batch.drain(..).filter(is_snapshot).count()
            + queued.filter(|outgoing| outgoing.is_snapshot).count();
        (0..snapshots).for_each(|_| self.shared.lost(self.raft_id, true));
    }

    async fn failed(&mut self, status: &Status) {
        // A dead connection may appear alive for a long time. A new one does not.
        self.connection = None;
        self.contact.note_failure();
        if denies_membership(status) {
            self.shared.note_denial(self.raft_id);
            tokio::time::sleep(DENIED_PAUSE).await;
        }
    }

    async fn deliver(&mut self, message: Message) -> Result<(), Status> {
        let is_snapshot = is_snapshot(&message);
        if message.encoded_len() <= CHUNK_BYTES_MAX {
            return self.process(message).await;
        }
        let joins_entries = is_snapshot || self.connection()?.joins_entries(BULK_TIMEOUT).await?;
        for chunks in split(message, joins_entries) {
            match <[Message; 1]>::try_from(chunks) {
                Ok([whole]) if !is_snapshot => self.process(whole).await?,
                Ok(one) => self.stream(one.into()).await?,
                Err(chunks) => self.stream(chunks).await?,
            }
        }
        Ok(())
    }

    async fn process(&mut self, message: Message) -> Result<(), Status> {
        let chunks = 1 + message.encoded_len() / CHUNK_BYTES_MAX;
        let limit = match self.lane {
            Lane::Small => SMALL_TIMEOUT,
            Lane::Bulk => BULK_TIMEOUT * u32::try_from(chunks).unwrap_or(u32::MAX),
        };
        self.connection()?.deliver(message, limit).await
    }

    async fn stream(&mut self, chunks: Vec<Message>) -> Result<(), Status> {
        // The chunks take a call of their own, which must not overtake earlier appends.
        self.connection()?.flush(BULK_TIMEOUT).await?;
        let (progress, mut taken) = watch::channel(());
        let chunks = tokio_stream::iter(chunks).map(move |chunk| {
            progress.send_replace(());
            StreamRaftMessageRequest { message: Some(chunk) }
        });
        let mut call = std::pin::pin!(self.connection()?.stream(chunks));
        tokio::select! {
            answer = &mut call => answer,
            () = wait_for_silence(&mut taken) => {
                Err(Status::deadline_exceeded("the member accepts no more chunks"))
            }
        }
    }

    fn connection(&mut self) -> Result<&mut Connection, Status> {
        let addr = self.shared.address(self.raft_id);
        let addr = addr.ok_or_else(|| Status::unavailable("the member's address is unknown"))?;
        let connection = match self.connection.take() {
            Some(connection) if connection.leads_to(&addr) => connection,
            _ => {
                // Log entries may only go to the member itself. Votes may also reach another node at its address, which
                // can then answer that this member was removed.
                let node_id = match self.lane {
                    Lane::Bulk => self.shared.node_id(self.raft_id),
                    Lane::Small => None,
                };
                Connection::new(
                    addr,
                    node_id,
                    &self.shared.own_addr,
                    self.shared.materials.clone(),
                )?
            }
        };
        Ok(self.connection.insert(connection))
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

/// Returns when no chunk was accepted for [`CHUNK_TIMEOUT`].
async fn wait_for_silence(taken: &mut watch::Receiver<()>) {
    loop {
        match tokio::time::timeout(CHUNK_TIMEOUT, taken.changed()).await {
            Ok(Ok(())) => {}
            // All chunks were accepted, so the answer is due.
            Ok(Err(_)) => return tokio::time::sleep(CHUNK_TIMEOUT).await,
            Err(_) => return,
        }
    }
}

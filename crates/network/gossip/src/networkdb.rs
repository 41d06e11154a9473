//! The messages of NetworkDB: protocol buffers in an envelope that names their kind.

use prost::Message as _;

use crate::{Error, Result};

const NETWORK_EVENT: i32 = 1;
const TABLE_EVENT: i32 = 2;
const NETWORK_STATE: i32 = 3;
const BULK_SYNC: i32 = 4;
const BATCH: i32 = 5;

const JOIN: i32 = 1;
const LEAVE: i32 = 2;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Message {
    Attachment(Attachment),
    /// A packet has one event or a batch of them.
    Events(Vec<TableEvent>),
    Networks(NetworkState),
    BulkSync(BulkSync),
}

/// A member's word that it is on a network, or has left it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Attachment {
    #[prost(string, tag = "1")]
    pub(crate) network: String,
    /// By the member's Lamport clock.
    #[prost(uint64, tag = "2")]
    pub(crate) time: u64,
    #[prost(string, tag = "3")]
    pub(crate) member: String,
    #[prost(bool, tag = "4")]
    pub(crate) has_left: bool,
}

/// All attachments that the sender knows. It ends a push/pull.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct NetworkState {
    #[prost(uint64, tag = "1")]
    pub(crate) time: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) attachments: Vec<Attachment>,
    #[prost(string, tag = "3")]
    pub(crate) sender: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum Operation {
    Invalid = 0,
    Create = 1,
    Update = 2,
    Delete = 3,
}

/// A version of a record.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TableEvent {
    #[prost(enumeration = "Operation", tag = "1")]
    pub(crate) operation: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) time: u64,
    #[prost(string, tag = "3")]
    pub(crate) owner: String,
    #[prost(string, tag = "4")]
    pub(crate) network: String,
    #[prost(string, tag = "5")]
    pub(crate) table: String,
    #[prost(string, tag = "6")]
    pub(crate) key: String,
    #[prost(bytes, tag = "7")]
    pub(crate) value: Vec<u8>,
    /// How much longer a deletion is remembered.
    #[prost(int32, tag = "8")]
    pub(crate) seconds_left: i32,
}

/// All records that the sender has of some networks.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct BulkSync {
    pub(crate) time: u64,
    /// The answer takes a connection of its own. A stock engine waits 30 s for it.
    pub(crate) wants_answer: bool,
    pub(crate) sender: String,
    pub(crate) networks: Vec<String>,
    pub(crate) events: Vec<TableEvent>,
}

#[derive(prost::Message)]
struct Envelope {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(bytes, tag = "2")]
    body: Vec<u8>,
}

#[derive(prost::Message)]
struct NetworkEvent {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    time: u64,
    #[prost(string, tag = "3")]
    member: String,
    #[prost(string, tag = "4")]
    network: String,
}

#[derive(prost::Message)]
struct BulkSyncBody {
    #[prost(uint64, tag = "1")]
    time: u64,
    #[prost(bool, tag = "2")]
    wants_answer: bool,
    #[prost(string, tag = "3")]
    sender: String,
    #[prost(string, repeated, tag = "4")]
    networks: Vec<String>,
    /// An envelope with a batch.
    #[prost(bytes, tag = "5")]
    payload: Vec<u8>,
}

#[derive(prost::Message)]
struct Batch {
    #[prost(message, repeated, tag = "1")]
    parts: Vec<BatchPart>,
}

#[derive(prost::Message)]
struct BatchPart {
    /// An envelope, usually with an event.
    #[prost(bytes, tag = "1")]
    payload: Vec<u8>,
}

impl Message {
    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Self::Attachment(Attachment { network, time, member, has_left }) => {
                let kind = if has_left { LEAVE } else { JOIN };
                envelope(NETWORK_EVENT, &NetworkEvent { kind, time, member, network })
            }
            Self::Events(events) => batch(&events, None),
            Self::Networks(state) => envelope(NETWORK_STATE, &state),
            Self::BulkSync(sync) => sync.encode(None),
        }
    }

    /// `None` for a kind that a member need not know.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Option<Self>> {
        let Envelope { kind, body } = Envelope::decode(bytes)?;
        let body = &body[..];
        Ok(Some(match kind {
            NETWORK_EVENT => {
                let NetworkEvent { kind, time, member, network } = NetworkEvent::decode(body)?;
                Self::Attachment(Attachment { network, time, member, has_left: kind == LEAVE })
            }
            TABLE_EVENT => Self::Events(vec![TableEvent::decode(body)?]),
            BATCH => Self::Events(events_of(body)?),
            NETWORK_STATE => Self::Networks(NetworkState::decode(body)?),
            BULK_SYNC => {
                let BulkSyncBody { time, wants_answer, sender, networks, payload } =
                    BulkSyncBody::decode(body)?;
                let events = events_of(&body_of(BATCH, &payload)?)?;
                Self::BulkSync(BulkSync { time, wants_answer, sender, networks, events })
            }
            _ => return Ok(None),
        }))
    }
}

impl BulkSync {
    /// Encodes a request for a stock engine. It ends with an empty answer, which our own members would refuse.
    ///
    /// When the engine answers a request, it forgets its own open request to the same member, and waits the whole 30 s.
    /// The empty answer completes such a request just before.
    pub(crate) fn encode_stock_request(self) -> Vec<u8> {
        let answer = Self {
            time: self.time,
            wants_answer: false,
            sender: self.sender.clone(),
            networks: Vec::new(),
            events: Vec::new(),
        };
        self.encode(Some(answer.encode(None)))
    }

    fn encode(self, trailer: Option<Vec<u8>>) -> Vec<u8> {
        let Self { time, wants_answer, sender, networks, events } = self;
        let payload = batch(&events, trailer);
        envelope(BULK_SYNC, &BulkSyncBody { time, wants_answer, sender, networks, payload })
    }
}

/// `trailer` is the envelope of a message that follows the events.
fn batch(events: &[TableEvent], trailer: Option<Vec<u8>>) -> Vec<u8> {
    let parts = events.iter().map(|event| envelope(TABLE_EVENT, event)).chain(trailer);
    envelope(BATCH, &Batch { parts: parts.map(|payload| BatchPart { payload }).collect() })
}

fn envelope(kind: i32, body: &impl prost::Message) -> Vec<u8> {
    Envelope { kind, body: body.encode_to_vec() }.encode_to_vec()
}

fn body_of(kind: i32, bytes: &[u8]) -> Result<Vec<u8>> {
    let envelope = Envelope::decode(bytes)?;
    if envelope.kind == kind { Ok(envelope.body) } else { Err(Error::Malformed("batch")) }
}

fn events_of(batch: &[u8]) -> Result<Vec<TableEvent>> {
    let event = |part: &BatchPart| Ok(TableEvent::decode(&*body_of(TABLE_EVENT, &part.payload)?)?);
    Batch::decode(batch)?.parts.iter().map(event).collect()
}

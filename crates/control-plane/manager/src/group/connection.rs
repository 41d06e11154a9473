//! The connection to another member, with the open call that carries the Raft messages.
//!
//! With one call for all messages, each message costs one frame, and its receipt another. A separate call for each would also
//! cost headers, trailers and a task on both sides. Members that do not support the streaming call, such as stock
//! managers, get a separate call for each message.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use futures::{FutureExt as _, StreamExt as _};
use swarm_ca::{NodeCertificate, TlsMaterials};
use swarm_proto::Channel;
use swarm_proto::raftpb::Message;
use swarm_proto::v1::raft_client::RaftClient;
use swarm_proto::v1::{
    CarryRaftMessagesRequest, CarryRaftMessagesResponse, ProcessRaftMessageRequest,
    StreamRaftMessageRequest,
};
use swarm_transport::{Answering, Credentials};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status, Streaming};

use super::disk::DiskState;
use super::headers::{ADDRESS_HEADER, PIPELINED_HEADER};
use super::receipts::{Awaited, Receipts};

/// The additional time for the TLS handshake and for opening the call, once the member's machine has accepted the
/// connection. They take several round trips, and seconds on a slow machine.
const OPENING_MAX: Duration = Duration::from_secs(10);

/// The credentials for the member on the node `node_id`. They refuse another node that has taken over its address.
pub(crate) fn member_to(materials: TlsMaterials, node_id: Option<String>) -> Credentials {
    match node_id {
        Some(node_id) => Credentials::MemberTo { materials, node_id },
        None => Credentials::Member(materials),
    }
}

/// A connection to one member.
pub(super) struct Connection {
    addr: String,
    materials: TlsMaterials,
    /// The certificate that the connection was made with. The other side uses it for as long as the connection exists.
    certificate: Arc<NodeCertificate>,
    own_addr: String,
    client: RaftClient<Channel>,
    answering: Answering,
    carrier: Carrier,
    receipts: Receipts,
    disk: DiskState,
}

/// How messages are sent. This also distinguishes our managers from stock ones.
enum Carrier {
    Unopened,
    Open(Box<Call>),
    /// A separate call for each message, as the member does not support the streaming call.
    Calls(FuturesOrdered<BoxFuture<'static, Result<(), Status>>>),
}

/// The streaming call.
struct Call {
    /// [`Receipts::has_room`] bounds this queue.
    messages: mpsc::UnboundedSender<CarryRaftMessagesRequest>,
    answers: Streaming<CarryRaftMessagesResponse>,
}

impl Connection {
    /// Creates a connection to the member on the node `node_id` at `addr`. It connects on first use. `own_addr` is the
    /// address of this member.
    pub(super) fn new(
        addr: String,
        node_id: Option<String>,
        own_addr: &str,
        materials: TlsMaterials,
    ) -> Result<Self, Status> {
        let certificate = materials.certificate();
        let credentials = member_to(materials.clone(), node_id);
        let (channel, answering) = swarm_transport::connect_raft(&addr, credentials)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Self {
            addr,
            materials,
            certificate,
            own_addr: own_addr.to_owned(),
            client: RaftClient::new(channel),
            answering,
            carrier: Carrier::Unopened,
            receipts: Receipts::default(),
            disk: DiskState::default(),
        })
    }

    /// Whether this connection is to `addr` and uses this node's current certificate.
    pub(super) fn leads_to(&self, addr: &str) -> bool {
        self.addr == addr && Arc::ptr_eq(&self.certificate, &self.materials.certificate())
    }

    /// Whether the node that answered last is this one.
    pub(super) fn is_answered_by(&self, node_id: &str) -> bool {
        self.answering.is(node_id)
    }

    /// Whether the member's machine has accepted the connection.
    pub(super) fn is_accepted(&self) -> bool {
        self.answering.has_accepted()
    }

    /// What the last receipt said of the member's disk.
    pub(super) fn disk(&self) -> DiskState {
        self.disk
    }

    /// What is in flight.
    pub(super) fn receipts(&self) -> &Receipts {
        &self.receipts
    }

    /// Sends a message or a probe after [`Connection::opened`]. [`Connection::receipt`] reports the result.
    pub(super) fn send(&mut self, message: Option<Message>) {
        let omit_receipt = self.receipts.note_sent(Instant::now(), message.as_ref());
        if let Carrier::Open(call) = &self.carrier {
            // If the call has ended, the error is in its answers.
            let _ = call.messages.send(CarryRaftMessagesRequest { message, omit_receipt });
            return;
        }
        let request = self.request(ProcessRaftMessageRequest { message });
        let mut client = self.client.clone();
        if let Carrier::Calls(calls) = &mut self.carrier {
            calls.push_back(
                async move { client.process_raft_message(request).await.map(drop) }.boxed(),
            );
        }
    }

    /// Waits for the next receipt, and returns the request that it answers. The wait may be cancelled. After an error
    /// the connection must not be used again.
    pub(super) async fn receipt(&mut self) -> Result<Awaited, Status> {
        let can_waive = match &mut self.carrier {
            Carrier::Open(call) => {
                let receipt = call.answers.message().await?;
                let receipt =
                    receipt.ok_or_else(|| Status::unavailable("the member ended the call"))?;
                self.disk = DiskState::in_receipt(receipt);
                receipt.can_omit_receipts
            }
            Carrier::Calls(calls) if !calls.is_empty() => {
                calls.next().await.transpose()?;
                false
            }
            Carrier::Calls(_) | Carrier::Unopened => std::future::pending().await,
        };
        let awaited = self.receipts.note_receipt(Instant::now(), can_waive);
        awaited.ok_or_else(|| Status::internal("the member sent a receipt for no message"))
    }

    /// Whether the member is a stock manager; `None` before the first message.
    pub(super) fn is_stock(&self) -> Option<bool> {
        match self.carrier {
            Carrier::Unopened => None,
            Carrier::Open(_) => Some(false),
            Carrier::Calls(_) => Some(true),
        }
    }

    /// Delivers one message in chunks. If the wait is cancelled, the member gets the whole message or none of it.
    pub(super) async fn stream(&mut self, chunks: Vec<Message>) -> Result<(), Status> {
        let requests =
            chunks.into_iter().map(|chunk| StreamRaftMessageRequest { message: Some(chunk) });
        let request = self.request(futures::stream::iter(requests));
        self.client.stream_raft_message(request).await.map(drop)
    }

    /// Opens the call unless it is open. The member's machine must accept the connection within `limit`.
    pub(super) async fn opened(&mut self, limit: Duration) -> Result<(), Status> {
        if !matches!(self.carrier, Carrier::Unopened) {
            return Ok(());
        }
        let answering = self.answering.clone();
        let expired = async move {
            sleep(limit).await;
            if answering.has_accepted() {
                sleep(OPENING_MAX).await;
            }
        };
        let opened = tokio::select! {
            biased;
            opened = self.open() => opened,
            () = expired => Err(no_answer()),
        };
        self.carrier = opened?;
        Ok(())
    }

    async fn open(&mut self) -> Result<Carrier, Status> {
        let (messages, waiting) = mpsc::unbounded_channel();
        let mut request = self.request(UnboundedReceiverStream::new(waiting));
        request.metadata_mut().insert(PIPELINED_HEADER, MetadataValue::from_static("true"));
        match self.client.carry_raft_messages(request).await {
            Ok(answers) => {
                Ok(Carrier::Open(Box::new(Call { messages, answers: answers.into_inner() })))
            }
            Err(status) if status.code() == Code::Unimplemented => {
                Ok(Carrier::Calls(FuturesOrdered::new()))
            }
            Err(status) => Err(status),
        }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Ok(addr) = MetadataValue::try_from(&self.own_addr) {
            request.metadata_mut().insert(ADDRESS_HEADER, addr);
        }
        request
    }
}

pub(super) fn no_answer() -> Status {
    Status::deadline_exceeded("the member does not answer")
}

//! The service `Raft`, which receives messages from the other members. Only managers of this cluster may call it.
//!
//! Mirrors SwarmKit's `ProcessRaftMessage`, `StreamRaftMessage` and `ResolveAddress`, and adds `CarryRaftMessages`.
//! `raft_senders` decides whose messages are accepted.

use std::net::SocketAddr;
use std::pin::Pin;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt as _, future};
use prost::Message as _;
use swarm_ca::{Identity, PeerIdentity, Role};
use swarm_dispatcher::standing;
use swarm_proto::raftpb::{Message, MessageType};
use swarm_proto::v1::raft_server::Raft;
use swarm_proto::v1::{
    CarryRaftMessagesRequest, CarryRaftMessagesResponse, ProcessRaftMessageRequest,
    ProcessRaftMessageResponse, ResolveAddressRequest, ResolveAddressResponse,
    StreamRaftMessageRequest, StreamRaftMessageResponse,
};
use swarm_raft::RaftError;
use swarm_transport::{Admission, Authorizer};
use tonic::{Request, Response, Status, Streaming};
use tracing::debug;

use super::chunks::Assembly;
use super::denial::MEMBER_REMOVED;
use super::headers::ADDRESS_HEADER;
use super::heartbeats::HeartbeatNumber;
use super::{ChangeError, Group};
use crate::raft_senders::{Listener, RaftSender, Refusal};

/// The receipts that the sender wants. An error ends the stream.
type CarryAnswers =
    Pin<Box<dyn Stream<Item = Result<CarryRaftMessagesResponse, Status>> + Send + 'static>>;

/// Stock managers that lose their leader take up to twenty seconds to elect another.
const FORMER_LEADER_MAX: Duration = Duration::from_secs(30);

/// Receives messages for this member.
#[derive(Clone)]
pub(crate) struct RaftService {
    group: Group,
    authorizer: Authorizer,
}

/// The sender and its address.
struct Source {
    identity: Identity,
    /// Whether its certificate has expired.
    is_expired: bool,
    addr: Option<String>,
    /// The remote address of its connection.
    remote: Option<String>,
}

impl RaftService {
    pub(crate) fn new(group: Group, organization: &str) -> Self {
        // After a long shutdown of all managers, members with expired certificates must be able to reconnect.
        // `raft_senders` limits what they may do.
        Self { group, authorizer: Authorizer::new(organization).admitting_expired() }
    }

    fn source<T>(&self, request: &Request<T>) -> Result<Source, Status> {
        let identity = self.authorizer.require(request, &[Role::Manager])?;
        let addr = request.metadata().get(ADDRESS_HEADER).and_then(|addr| addr.to_str().ok());
        let peer = request.extensions().get::<PeerIdentity>();
        let is_expired = peer.is_none_or(|peer| peer.identity.is_none());
        let remote = peer.and_then(|peer| peer.remote_addr).map(|addr| addr.ip());
        if let Some((addr, remote)) = addr.zip(remote) {
            self.group.transport.fallbacks().note_source(&identity.node_id, addr, remote);
        }
        let remote = remote.map(|remote| remote.to_string());
        Ok(Source { identity, is_expired, addr: addr.map(str::to_owned), remote })
    }

    fn receive(&self, source: &Source, mut message: Message) -> Result<(), Status> {
        let from = message.from();
        if self.group.members.is_removed(from) {
            return Err(self.refuse_removed_member(source, &message).into());
        }
        let Some(node) = self.group.node() else {
            self.refuse_removed(source)?;
            // A message that is dropped here must not count as delivered.
            return Err(Status::unavailable(ChangeError::NoMember.to_string()));
        };
        let status = node.status();
        if message.to() != status.id {
            self.refuse_removed(source)?;
            // Neither must a message that has reached the wrong member.
            return Err(Status::unavailable("the message is for another member"));
        }
        let tables = self.group.store.view();
        let members = &self.group.members;
        let listener = Listener { members, tables: &tables, status: &status };
        let sender =
            RaftSender { node_id: &source.identity.node_id, is_expired: source.is_expired };
        match listener.takes(sender, &message) {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(refusal) => {
                debug!(node.id = source.identity.node_id, raft.id = from, %refusal, "refused a message");
                if refusal == Refusal::Unconfirmed {
                    self.group.doubts.notify_one();
                }
                return Err(refusal.into());
            }
        }
        if members.get(from).is_some() {
            self.note_address(from, source);
        }
        if let Some(number) = HeartbeatNumber::take(&mut message) {
            self.group.transport.note_answer(from, number);
        }
        // Only the leader proposes, so that concurrent proposals cannot conflict.
        if message.r#type() == MessageType::MsgProp {
            return Ok(());
        }
        match node.step(&message.encode_to_vec()) {
            // A successor would receive messages through another call.
            Err(error @ RaftError::Stopped) => Err(Status::unavailable(error.to_string())),
            Err(error) => {
                debug!(raft.id = from, %error, "a message was dropped");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    fn refuse_removed_node(&self, source: &Source, message: Option<&Message>) -> Refusal {
        match message.filter(|message| self.group.members.is_removed(message.from())) {
            Some(message) => self.refuse_removed_member(source, message),
            None => Refusal::RemovedMember,
        }
    }

    /// The reason for refusing a removed member. If the members that this manager has dropped still have a leader, they
    /// must not learn that they were removed. SwarmKit's managers would give up.
    fn refuse_removed_member(&self, source: &Source, message: &Message) -> Refusal {
        let from = message.from();
        let now = Instant::now();
        let former_leaders = &self.group.former_leaders;
        if is_from_leader(message) {
            let addr = source.addr.clone().or_else(|| source.remote.clone());
            let addr = addr.unwrap_or_default();
            former_leaders.note(from, &source.identity.node_id, &addr, now);
        }
        if former_leaders.within(FORMER_LEADER_MAX, now).is_empty() {
            Refusal::RemovedMember
        } else {
            Refusal::OtherSwarm
        }
    }

    fn note_address(&self, from: u64, source: &Source) {
        let Some(addr) = &source.addr else { return };
        let is_dialled = |addr: &SocketAddr| !addr.ip().is_unspecified() && addr.port() != 0;
        if addr.parse().ok().as_ref().is_some_and(is_dialled) {
            self.group.transport.set_address(from, addr);
        }
    }

    /// Refuses removed nodes, and non-members with expired certificates. Their requests contain no Raft message that
    /// could be checked.
    fn refuse_removed(&self, source: &Source) -> Result<(), Status> {
        let node_id = &source.identity.node_id;
        if standing(&self.group.store.view(), node_id) == Admission::Removed {
            return Err(Refusal::RemovedNode.into());
        }
        if source.is_expired && self.group.member_of(node_id).is_none() {
            return Err(Refusal::Expired.into());
        }
        Ok(())
    }
}

/// Whether only a leader sends this kind of message.
fn is_from_leader(message: &Message) -> bool {
    let kinds = [MessageType::MsgApp, MessageType::MsgHeartbeat, MessageType::MsgSnap];
    kinds.contains(&message.r#type())
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::RemovedMember => Status::not_found(MEMBER_REMOVED),
            refusal => Status::permission_denied(format!("Permission denied: {refusal}")),
        }
    }
}

#[swarm_base::boxed]
impl Raft for RaftService {
    async fn process_raft_message(
        &self,
        request: Request<ProcessRaftMessageRequest>,
    ) -> Result<Response<ProcessRaftMessageResponse>, Status> {
        let source = self.source(&request)?;
        match request.into_inner().message {
            Some(message) => self.receive(&source, message)?,
            None => self.refuse_removed(&source)?,
        }
        Ok(Response::new(ProcessRaftMessageResponse {}))
    }

    type CarryRaftMessagesStream = CarryAnswers;

    async fn carry_raft_messages(
        &self,
        request: Request<Streaming<CarryRaftMessagesRequest>>,
    ) -> Result<Response<CarryAnswers>, Status> {
        let source = self.source(&request)?;
        let node_id = &source.identity.node_id;
        let is_removed = standing(&self.group.store.view(), node_id) == Admission::Removed;
        let service = self.clone();
        let answers = request.into_inner().map(move |request| {
            let CarryRaftMessagesRequest { message, omit_receipt } = request?;
            // If a node was removed, so was its member. This is how the member finds out.
            if is_removed {
                return Err(service.refuse_removed_node(&source, message.as_ref()).into());
            }
            if let Some(message) = message {
                service.receive(&source, message)?;
            }
            Ok::<_, Status>((!omit_receipt).then(|| service.group.disk().receipt()))
        });
        Ok(Response::new(Box::pin(answers.filter_map(|answer| future::ready(answer.transpose())))))
    }

    async fn stream_raft_message(
        &self,
        request: Request<Streaming<StreamRaftMessageRequest>>,
    ) -> Result<Response<StreamRaftMessageResponse>, Status> {
        let source = self.source(&request)?;
        let mut chunks = request.into_inner();
        let mut assembly = Assembly::default();
        while let Some(chunk) = chunks.message().await? {
            if let Some(message) = chunk.message {
                assembly.add(message)?;
            }
        }
        match assembly.finish() {
            Some(message) => self.receive(&source, message)?,
            None => self.refuse_removed(&source)?,
        }
        Ok(Response::new(StreamRaftMessageResponse {}))
    }

    async fn resolve_address(
        &self,
        request: Request<ResolveAddressRequest>,
    ) -> Result<Response<ResolveAddressResponse>, Status> {
        let source = self.source(&request)?;
        self.refuse_removed(&source)?;
        if self.group.node().is_none() {
            return Err(Status::unknown(ChangeError::NoMember.to_string()));
        }
        let raft_id = request.into_inner().raft_id;
        let is_removed = self.group.members.is_removed(raft_id);
        let addr = self.group.transport.address(raft_id).filter(|_| !is_removed);
        let addr =
            addr.ok_or_else(|| Status::not_found(format!("member {raft_id:x} not found")))?;
        Ok(Response::new(ResolveAddressResponse { addr }))
    }
}

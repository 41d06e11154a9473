//! The service `RaftMembership`, with which managers join and leave the group. The leader serves it, and other managers
//! forward the calls.
//!
//! Mirrors SwarmKit's `Node.Join` and `Node.Leave`. In addition, a node must be a known manager to join, so that a
//! removed or demoted one cannot come back. A node can only remove itself.

use prost::Message as _;
use swarm_ca::{Identity, Role};
use swarm_dispatcher::standing;
use swarm_proto::NodeLevel;
use swarm_proto::v1::raft_membership_server::RaftMembership;
use swarm_proto::v1::{JoinRequest, JoinResponse, LeaveRequest, LeaveResponse, RaftMember};
use swarm_raft::MemberChange;
use swarm_transport::Authorizer;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};
use tracing::{info, warn};

use super::applicant::Applicant;
use super::denial::MEMBER_REMOVED;
use super::headers::{LEADER_ADDRESS_HEADER, LEADERLESS_HEADER};
use super::joining::{Claim, choose_id};
use super::{ChangeError, Group};
use crate::{level, roles};

/// Changes the group's members on the leader.
#[derive(Clone)]
pub(crate) struct MembershipService {
    group: Group,
    authorizer: Authorizer,
}

impl MembershipService {
    pub(crate) fn new(group: Group, organization: &str) -> Self {
        let store = group.store.clone();
        let authorizer =
            Authorizer::new(organization).judging_by(move |id| standing(&store.view(), id));
        Self { group, authorizer }
    }

    /// The caller's identity, from a manager's certificate. [`Self::must_be_manager`] checks whether it is still a
    /// manager, with a more helpful error. A demoted member may still leave.
    fn caller<T>(&self, request: &Request<T>) -> Result<Identity, Status> {
        let identity = self.authorizer.require_caller(request, &[Role::Worker, Role::Manager])?;
        match identity.role {
            Role::Manager => Ok(identity),
            Role::Worker => Err(Status::permission_denied("only managers join and leave managers")),
        }
    }

    fn must_lead(&self) -> Result<(), Status> {
        let error = match self.group.node() {
            None => ChangeError::NoMember,
            Some(_) if !self.group.is_leading() => ChangeError::LostLeadership,
            Some(_) => return Ok(()),
        };
        Err(error.into())
    }

    /// A node that was demoted but does not know it yet must not come back.
    fn must_be_manager(&self, node_id: &str) -> Result<(), Status> {
        if roles::may_join(&self.group.store.view(), node_id) {
            Ok(())
        } else {
            Err(Status::failed_precondition(format!(
                "node {node_id} is not a manager of this swarm: promote it, or let it join again"
            )))
        }
    }

    /// The answer to an existing member while there is no leader: that it is a member, and who the others are. Its vote
    /// may be needed to elect a leader, and it does not vote for unknown members.
    fn recognize(
        &self,
        identity: &Identity,
        applicant: &Applicant,
        claim: Option<Claim>,
    ) -> Option<Response<JoinResponse>> {
        let member = self.group.member_of(&identity.node_id)?;
        if !self.group.is_leaderless() || !is_claimed(&member, claim) {
            return None;
        }
        // A new member whose first answer was lost keeps the address that the leader has found.
        let keeps = applicant.is_detected && matches!(claim, Some(Claim::Chosen(_)));
        let addr = if keeps { member.addr.clone() } else { applicant.addr.clone() };
        self.group.transport.set_address(member.raft_id, &addr);
        let mut answer = Response::new(self.answer(RaftMember { addr, ..member }));
        answer.metadata_mut().insert(LEADERLESS_HEADER, MetadataValue::from_static("true"));
        Some(answer)
    }

    /// Admits a node. It keeps its Raft ID if possible.
    async fn admit(
        &self,
        identity: &Identity,
        applicant: Applicant,
        claim: Option<Claim>,
    ) -> Result<JoinResponse, Status> {
        let _changing = self.group.changing.lock().await;
        self.must_lead()?;
        self.must_be_manager(&identity.node_id)?;
        let reached = applicant.reach(&self.group.materials, &identity.node_id).await;
        let reached = reached.map_err(|refusal| self.inviting(&applicant, refusal))?;
        // A running member can't change its address. The others find it through `fallbacks`.
        let addr = if matches!(claim, Some(Claim::Member(_))) { applicant.addr } else { reached };
        let mut known = self.group.member_of(&identity.node_id);
        if claim.is_none() && known.is_none() {
            // Only a stock engine has no claim. It may have got its certificate just before a feature was turned on.
            level::check_manager(&self.group.store.view(), "this node", NodeLevel::DOCKER)?;
        }
        let is_known = known.as_ref().is_some_and(|member| is_claimed(member, claim));
        match claim {
            Some(claim) if self.group.members.is_removed(claim.raft_id()) => {
                return Err(Status::not_found(MEMBER_REMOVED));
            }
            // A former leader that has not noticed its loss of leadership may not know the newest members.
            Some(Claim::Member(_)) if !is_known => {
                return Err(Status::unavailable("raft: this member is not known here"));
            }
            _ => {}
        }
        if !is_known && let Some(lost) = known.take() {
            warn!(node.id = identity.node_id, raft.id = lost.raft_id, "a manager has lost its log");
            self.group.remove_now(lost.raft_id).await?;
            // The node may have been demoted in the meantime. While it is not a member, it could become a worker.
            self.must_be_manager(&identity.node_id)?;
        }
        let raft_id = match &known {
            Some(member) if member.addr == addr => return Ok(self.answer(member.clone())),
            Some(member) => member.raft_id,
            None => self.unused_id(claim),
        };
        let member = RaftMember {
            raft_id,
            node_id: identity.node_id.clone(),
            addr,
            ..RaftMember::default()
        };
        let context = member.encode_to_vec();
        let change = match known {
            Some(_) => MemberChange::Updated { id: raft_id, context },
            None => MemberChange::Added { id: raft_id, context },
        };
        self.group.change(change).await?;
        self.group.transport.set_address(raft_id, &member.addr);
        let managers = self.group.members.list().len();
        info!(
            node.id = member.node_id,
            raft.id = raft_id,
            addr = member.addr,
            managers,
            "a manager joined the group"
        );
        Ok(self.answer(member))
    }

    /// Adds the leader's address to a refusal, if the applicant may be behind the same NAT as the manager that it has asked.
    fn inviting(&self, applicant: &Applicant, mut refusal: Status) -> Status {
        let own = self.group.member_of(&self.group.materials.identity().node_id);
        let own = own.filter(|_| applicant.is_detected && applicant.is_forwarded);
        if let Some(addr) = own.and_then(|own| own.addr.parse().ok()) {
            refusal.metadata_mut().insert(LEADER_ADDRESS_HEADER, addr);
        }
        refusal
    }

    /// A Raft ID that the group has never used: the new member's own choice if possible.
    fn unused_id(&self, claim: Option<Claim>) -> u64 {
        let is_used =
            |id: u64| self.group.members.get(id).is_some() || self.group.members.is_removed(id);
        let mut id = claim.map_or_else(choose_id, Claim::raft_id);
        while is_used(id) {
            id = choose_id();
        }
        id
    }

    fn answer(&self, own: RaftMember) -> JoinResponse {
        let mut members = self.group.members.list();
        for member in &mut members {
            if let Some(addr) = self.group.transport.advertised_address(member.raft_id) {
                member.addr = addr;
            }
        }
        let raft_id = own.raft_id;
        // The change may be committed shortly before it is applied here.
        members.retain(|member| member.raft_id != raft_id);
        members.push(own);
        JoinResponse { raft_id, members, removed_members: self.group.members.removed() }
    }
}

#[swarm_base::boxed]
impl RaftMembership for MembershipService {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let identity = self.caller(&request)?;
        let applicant = Applicant::of(&request)?;
        let claim = Claim::of(request.metadata());
        if let Some(answer) = self.recognize(&identity, &applicant, claim) {
            return Ok(answer);
        }
        let service = self.clone();
        // A started join continues even if the connection breaks.
        let admitted =
            tokio::spawn(async move { service.admit(&identity, applicant, claim).await }).await;
        admitted.map_err(|_| Status::internal("the join was interrupted"))?.map(Response::new)
    }

    async fn leave(
        &self,
        request: Request<LeaveRequest>,
    ) -> Result<Response<LeaveResponse>, Status> {
        let identity = self.caller(&request)?;
        let node = request.into_inner().node;
        let node = node.ok_or_else(|| Status::invalid_argument("no node information provided"))?;
        self.must_lead()?;
        match self.group.members.get(node.raft_id) {
            Some(member) if member.node_id != identity.node_id => {
                return Err(Status::permission_denied("a manager leaves for itself only"));
            }
            Some(_) => self.group.remove(node.raft_id).await?,
            None => {}
        }
        info!(node.id = identity.node_id, "a manager left the group");
        Ok(Response::new(LeaveResponse {}))
    }
}

impl From<ChangeError> for Status {
    fn from(error: ChangeError) -> Self {
        let text = error.to_string();
        match error {
            ChangeError::Timeout => Status::deadline_exceeded(text),
            ChangeError::Quorum | ChangeError::NoMember | ChangeError::LostLeadership => {
                Status::failed_precondition(text)
            }
        }
    }
}

fn is_claimed(member: &RaftMember, claim: Option<Claim>) -> bool {
    claim.is_some_and(|claim| claim.raft_id() == member.raft_id)
}

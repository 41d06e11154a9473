//! The client side of joining and leaving the managers' Raft group.

use std::collections::VecDeque;
use std::time::Duration;

use swarm_ca::TlsMaterials;
use swarm_proto::v1::raft_membership_client::RaftMembershipClient;
use swarm_proto::v1::{JoinRequest, JoinResponse, LeaveRequest, RaftMember};
use swarm_raft::Patience;
use swarm_transport::Credentials;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Request, Status};
use tracing::debug;

use super::denial::is_removal;
use super::headers::{
    CHOSEN_ID_HEADER, DETECTED_HEADER, LEADER_ADDRESS_HEADER, LEADERLESS_HEADER, RAFT_ID_HEADER,
};
use super::{ChangeError, health};

/// One manager's answer may have to wait for a slow TLS handshake, a health check and a majority.
const JOIN_MAX: Duration = Duration::from_secs(30);
/// Leaving is optional and must not delay the node of a local swarm for long.
const LEAVE_MAX: Duration = Duration::from_secs(2);
/// How long the leader may take to show that this node can reach it.
const LEADER_CHECK_MAX: Duration = Duration::from_secs(2);
/// Raft IDs are positive as signed numbers, like SwarmKit's.
const ID_MAX: u64 = i64::MAX.unsigned_abs();

/// The address of a node that asks to join.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnAddr<'a> {
    pub(crate) addr: &'a str,
    /// Whether the node has chosen it, and not its user.
    pub(crate) is_detected: bool,
}

/// The Raft ID of a node that asks to join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    /// The ID of a member whose log the node has.
    Member(u64),
    /// A new ID that the node chose. It has not voted with it yet.
    Chosen(u64),
}

impl Claim {
    /// The claim in a request. None for a stock manager.
    pub(super) fn of(metadata: &MetadataMap) -> Option<Self> {
        let id = |header| metadata.get(header)?.to_str().ok()?.parse().ok();
        id(RAFT_ID_HEADER).map(Self::Member).or_else(|| {
            let chosen = id(CHOSEN_ID_HEADER)?;
            (1..=ID_MAX).contains(&chosen).then_some(Self::Chosen(chosen))
        })
    }

    fn write(self, metadata: &mut MetadataMap) {
        match self {
            Self::Member(id) => metadata.insert(RAFT_ID_HEADER, id.into()),
            Self::Chosen(id) => metadata.insert(CHOSEN_ID_HEADER, id.into()),
        };
    }

    pub(super) fn raft_id(self) -> u64 {
        match self {
            Self::Member(id) | Self::Chosen(id) => id,
        }
    }
}

/// A random Raft ID, which no other member will have.
pub(crate) fn choose_id() -> u64 {
    rand::random_range(1..=ID_MAX)
}

/// Asks one manager after another to admit this node with its address. Returns the answer of the first that
/// admits it. Otherwise returns the answer of a manager that recognizes this node as a member while there is no leader.
///
/// # Errors
/// That this member was removed, if any manager says so, otherwise the last error.
pub(crate) async fn join(
    materials: &TlsMaterials,
    remotes: &[String],
    OwnAddr { addr, is_detected }: OwnAddr<'_>,
    claim: Claim,
) -> Result<JoinResponse, Status> {
    let mut refused = Status::unavailable("no manager is known to join through");
    let mut recognized = None;
    let mut removed = None;
    let mut waiting: VecDeque<String> = remotes.iter().cloned().collect();
    let mut may_ask_leader = true;
    while let Some(remote) = waiting.pop_front() {
        let mut client = client(materials, &remote)?;
        let mut request = Request::new(JoinRequest { addr: addr.to_owned() });
        claim.write(request.metadata_mut());
        if is_detected {
            request.metadata_mut().insert(DETECTED_HEADER, MetadataValue::from_static("true"));
        }
        match tokio::time::timeout(JOIN_MAX, client.join(request)).await {
            Ok(Ok(answer)) if answer.metadata().contains_key(LEADERLESS_HEADER) => {
                recognized = Some(answer.into_inner());
                continue;
            }
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            // This manager may be one that the others have removed.
            Ok(Err(status)) if is_removal(&status) => removed = Some(status.clone()),
            Ok(Err(status)) => refused = status,
            Err(_) => refused = Status::deadline_exceeded("joining the managers took too long"),
        }
        debug!(manager.addr = remote, status = %refused, "a manager did not admit this one");
        let leader = refused.metadata().get(LEADER_ADDRESS_HEADER).and_then(|it| it.to_str().ok());
        if let Some(leader) = leader
            && std::mem::take(&mut may_ask_leader)
            && health::answers(materials, leader, LEADER_CHECK_MAX).await
        {
            waiting.push_front(leader.to_owned());
        }
    }
    recognized.ok_or(removed.unwrap_or(refused))
}

/// Whether this node may have been admitted despite the error: the answer was lost, or the leader lost leadership while
/// it waited for the other managers.
pub(crate) fn may_be_admitted(refusal: &Status) -> bool {
    match refusal.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => {
            !refusal.message().starts_with(health::UNREACHED)
        }
        Code::FailedPrecondition => refusal.message() == ChangeError::LostLeadership.to_string(),
        _ => false,
    }
}

/// Asks to be removed from the group.
///
/// # Errors
/// The last manager's error.
pub(crate) async fn leave(
    materials: &TlsMaterials,
    remotes: &[String],
    raft_id: u64,
    patience: Patience,
) -> Result<(), Status> {
    let mut refused = Status::unavailable("no other manager is known");
    for remote in remotes {
        let mut client = client(materials, remote)?;
        let node = Some(RaftMember { raft_id, ..RaftMember::default() });
        match tokio::time::timeout(patience.limit(LEAVE_MAX), client.leave(LeaveRequest { node }))
            .await
        {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(status)) => refused = status,
            Err(_) => refused = Status::deadline_exceeded("leaving the managers took too long"),
        }
    }
    Err(refused)
}

fn client(
    materials: &TlsMaterials,
    remote: &str,
) -> Result<RaftMembershipClient<swarm_proto::Channel>, Status> {
    let channel = swarm_transport::connect(remote, Credentials::Member(materials.clone()))
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(RaftMembershipClient::new(channel))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_refusals_from_lost_answers() {
        let unreached = format!("{}: rpc error", health::UNREACHED);
        for (refusal, expect) in [
            (Status::unavailable("connection reset"), true),
            (Status::deadline_exceeded("joining the managers took too long"), true),
            (ChangeError::Timeout.into(), true),
            (ChangeError::LostLeadership.into(), true),
            (ChangeError::Quorum.into(), false),
            (Status::unavailable(unreached), false),
            (Status::failed_precondition("node n2 is not a manager of this swarm"), false),
            (Status::invalid_argument("invalid address"), false),
            (Status::permission_denied("node n2 was removed from swarm"), false),
        ] {
            assert_eq!(may_be_admitted(&refusal), expect, "{refusal}");
        }
    }
}

//! Simulates what a leader does about nodes' roles: it signs requested certificates, and makes roles and membership
//! match. `swarm_manager` makes the decisions; a signature is just a name here.

use std::time::Duration;

use swarm_ca::Role;
use swarm_manager::roles;
use swarm_proto::v1::issuance_status::State;
use swarm_proto::v1::node_spec::{Availability, Membership};
use swarm_proto::v1::{Certificate, IssuanceStatus, Node, NodeSpec};
use swarm_raft::{MemberChange, RaftError};
use swarm_store::{Error, Store};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::env::Env;
use crate::group::Peers;

/// The certificates' organization.
pub(crate) const CLUSTER: &str = "cluster";
/// The same as the role manager's.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The state of one term.
#[derive(Default)]
pub(crate) struct Authority {
    signing: Option<oneshot::Receiver<Result<(), Error>>>,
    correcting: Option<oneshot::Receiver<Result<(), Error>>>,
    removing: Option<oneshot::Receiver<Result<u64, RaftError>>>,
    retry_at: Duration,
}

/// Whether a result is still pending.
pub(crate) fn is_pending<T>(answer: &mut Option<oneshot::Receiver<T>>) -> bool {
    let is_due =
        |answer: &mut oneshot::Receiver<T>| matches!(answer.try_recv(), Err(TryRecvError::Empty));
    let is_pending = answer.as_mut().is_some_and(is_due);
    if !is_pending {
        *answer = None;
    }
    is_pending
}

impl Authority {
    /// Does everything that is possible now. Returns whether something was proposed.
    pub(crate) fn work(&mut self, env: &mut Env, store: &Store, peers: &Peers<'_>) -> bool {
        let signed = self.sign(store);
        self.correct_roles(env, store, peers) || signed
    }

    /// Like `swarm_manager`'s signer, but without keys.
    fn sign(&mut self, store: &Store) -> bool {
        if is_pending(&mut self.signing) {
            return false;
        }
        let tables = store.view();
        let unsigned: Vec<Node> = tables
            .iter::<Node>()
            .filter(|node| is_unsigned(node))
            .map(|node| Node::clone(node))
            .collect();
        if unsigned.is_empty() {
            return false;
        }
        let written = store.propose(|transaction| {
            unsigned.into_iter().try_for_each(|node| {
                let newest = transaction.get::<Node>(&node.id);
                let is_same = newest.is_some_and(|newest| newest.certificate == node.certificate);
                let (true, Some(newest)) = (is_same, newest) else { return Ok(()) };
                transaction.update(signed(Node::clone(newest)))
            })
        });
        self.signing = written.ok().and_then(|((), committed)| committed);
        self.signing.is_some()
    }

    /// Like `swarm_manager`'s role manager.
    fn correct_roles(&mut self, env: &mut Env, store: &Store, peers: &Peers<'_>) -> bool {
        let is_busy = is_pending(&mut self.correcting) || is_pending(&mut self.removing);
        if is_busy || env.now < self.retry_at {
            return false;
        }
        let tables = store.view();
        if let Some(member) = roles::leaving(&tables, peers.members.list()).first() {
            self.retry_at = env.now + RETRY_INTERVAL;
            // The last member can leave only after others were promoted.
            if self.remove(env, peers, member.raft_id) {
                return true;
            }
        }
        let wrong = roles::wrong(&tables, &peers.members.list());
        if wrong.is_empty() {
            return false;
        }
        env.note(format_args!("correcting the roles of {wrong:?}"));
        let written = store.propose(|transaction| roles::correct(transaction, &wrong));
        self.correcting = written.ok().and_then(|((), committed)| committed);
        self.correcting.is_some()
    }

    fn remove(&mut self, env: &mut Env, peers: &Peers<'_>, raft_id: u64) -> bool {
        let own = peers.node.status().id;
        if raft_id == own
            && let Some(successor) = peers.successor(env.now)
        {
            return peers.node.transfer_leadership(successor).is_ok();
        }
        if !peers.can_remove(env.now, raft_id) {
            return false;
        }
        env.note(format_args!("{own} removes {raft_id} from the group"));
        self.removing = Some(peers.node.propose_change(MemberChange::Removed { id: raft_id }));
        true
    }
}

fn is_unsigned(node: &Node) -> bool {
    let status = node.certificate.as_ref().and_then(|certificate| certificate.status.as_ref());
    status.is_some_and(|status| matches!(status.state(), State::Pending | State::Renew))
}

fn signed(mut node: Node) -> Node {
    if let Some(certificate) = &mut node.certificate {
        certificate.certificate = format!("{} {}", certificate.cn, certificate.role).into_bytes();
        certificate.status = Some(issuance(State::Issued));
    }
    node
}

fn issuance(state: State) -> IssuanceStatus {
    IssuanceStatus { state: state.into(), ..IssuanceStatus::default() }
}

/// The record of a joining node. Managers run no tasks here, because their machines have no agent.
pub(crate) fn new_node(id: &str, role: Role, csr: Vec<u8>) -> Node {
    let role = role.to_proto() as i32;
    let certificate = Certificate {
        csr,
        cn: id.to_owned(),
        role,
        status: Some(issuance(State::Pending)),
        ..Certificate::default()
    };
    let spec = NodeSpec {
        desired_role: role,
        membership: Membership::Accepted.into(),
        availability: Availability::Drain.into(),
        ..NodeSpec::default()
    };
    Node {
        id: id.to_owned(),
        role,
        certificate: Some(certificate),
        spec: Some(spec),
        ..Node::default()
    }
}

/// The record of the first manager's node, which signed its own certificate.
pub(crate) fn first_manager(id: &str) -> Node {
    signed(new_node(id, Role::Manager, Vec::new()))
}

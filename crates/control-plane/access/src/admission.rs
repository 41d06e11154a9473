//! Decides whether a client gets into a manager's API. The manager asks again for as long as the connection lasts.

use std::time::{Duration, SystemTime};

use swarm_base::calendar::format_rfc3339;
use swarm_ca::users::UserClaim;
use swarm_proto::v1::Node;
use swarm_store::Tables;
use swarm_task_rules::labels::api::entitles_node;

use crate::users::{self, State};
use crate::{Caller, Grant};

/// An election takes less, so it ends no connection.
const ELECTION_MAX: Duration = Duration::from_secs(5);
/// How long a manager without a leader shows its last state. It does not learn of removed users in that time.
const LAST_STATE_MAX: Duration = Duration::from_secs(5 * 60);

/// Why a client does not get in. Clients see these texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("this port needs a user's credentials; \"swarm user add\" issues them")]
    NoCertificate,
    // A stranger must not learn from the answer whether a name exists.
    #[error(
        "these credentials are not those of a user of this swarm; the user may have been removed, or have newer ones"
    )]
    Unknown,
    #[error(
        "the credentials of {name} expired at {at}; an admin can issue new ones with \"swarm user renew {name}\""
    )]
    Expired { name: String, at: String },
    #[error(
        "a rotation of the root CA has ended the credentials of {0}; an admin can issue new ones with \"swarm user renew {0}\""
    )]
    Rotated(String),
    #[error(
        "{0} is suspended, since the swarm was restored or forced anew; an admin can run \"swarm user resume {0}\""
    )]
    Suspended(String),
    #[error("this manager's version does not know the role {0:?}; use another manager")]
    UnknownRole(String),
    #[error("this node has no task with the label swarm.api=read")]
    NoTask,
    #[error(
        "this manager has no leader, so it can't tell who still has access; use another manager, or this manager's own socket"
    )]
    NoLeader,
    #[error("this manager has too many connections from the same caller")]
    TooManyConnections,
}

impl Refusal {
    /// Whether the same client may get in later, or at another manager.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::NoLeader | Self::TooManyConnections | Self::UnknownRole(_))
    }
}

/// How current a manager's tables are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Knowledge {
    /// The manager follows a leader, or leads.
    Current,
    /// The manager has lost its leader. Callers can only read.
    LastState,
}

impl Knowledge {
    /// `without_leader` is `None` if the manager has not caught up with a leader since its start.
    pub fn after(without_leader: Option<Duration>) -> Result<Self, Refusal> {
        match without_leader {
            Some(time) if time < ELECTION_MAX => Ok(Self::Current),
            Some(time) if time < LAST_STATE_MAX => Ok(Self::LastState),
            _ => Err(Refusal::NoLeader),
        }
    }
}

/// Admits the holder of a certificate as a user.
pub fn user(tables: &Tables, claim: &UserClaim, now: SystemTime) -> Result<Caller, Refusal> {
    let user = users::get(tables, &claim.name).filter(|user| user.fingerprint == claim.fingerprint);
    let user = user.ok_or(Refusal::Unknown)?;
    let name = user.name.clone();
    match State::of(&user, tables, now) {
        State::Active | State::Rotating => {
            let parse = |role| Ok((role, Grant::parse(role, &user.grant.unwrap_or_default())?));
            let (role, grant) =
                user.role.parse().and_then(parse).map_err(|_| Refusal::UnknownRole(user.role))?;
            Ok(Caller::User { name, role, grant })
        }
        State::Rotated => Err(Refusal::Rotated(name)),
        State::Suspended => Err(Refusal::Suspended(name)),
        State::Expired => {
            let at = format_rfc3339(users::expiry(&user)).unwrap_or_default();
            Err(Refusal::Expired { name, at })
        }
    }
}

/// Admits a node while a task with the read-only socket is assigned to it.
pub fn node(tables: &Tables, node_id: &str) -> Result<Caller, Refusal> {
    let has_task = || tables.tasks_by_node(node_id).any(|task| entitles_node(task));
    let node = tables.get::<Node>(node_id).filter(|_| has_task());
    node.map(|node| Caller::Node(node.node_id())).ok_or(Refusal::NoTask)
}

#[cfg(test)]
mod tests {
    use swarm_ca::RootDigest;
    use swarm_proto::users::User;
    use swarm_proto::v1::{Annotations, Cluster, RootCa, RootRotation, Task, TaskState};
    use swarm_store::{DEFAULT_CLUSTER_NAME, ImmediateProposer, Store, Write};

    use super::*;
    use crate::Role;

    async fn write(store: &Store, writes: Vec<Write>) {
        let written = store.update(|it| writes.into_iter().try_for_each(|write| it.write(write)));
        written.await.expect("written");
    }

    /// A store with the root `current`, which is being replaced by `next`.
    async fn store(current: &str, next: Option<&str>) -> Store {
        let root_rotation =
            next.map(|next| RootRotation { ca_cert: next.into(), ..RootRotation::default() });
        let root_ca = Some(RootCa { ca_cert: current.into(), root_rotation, ..RootCa::default() });
        let mut cluster = Cluster { id: "c".into(), root_ca, ..Cluster::default() };
        let spec = cluster.spec.get_or_insert_default();
        spec.annotations.get_or_insert_default().name = DEFAULT_CLUSTER_NAME.into();
        let store = ImmediateProposer::store();
        store.update(|it| it.create(cluster)).await.expect("created");
        store
    }

    fn record() -> User {
        User {
            name: "ci".into(),
            role: "viewer".into(),
            fingerprint: vec![1],
            root_digest: RootDigest::of(b"own").to_hex(),
            expires_at: 100,
            ..User::default()
        }
    }

    fn admit(store: &Store, name: &str, fingerprint: u8, second: u64) -> Result<Caller, Refusal> {
        let claim = UserClaim { name: name.into(), fingerprint: vec![fingerprint] };
        user(&store.view(), &claim, SystemTime::UNIX_EPOCH + Duration::from_secs(second))
    }

    #[tokio::test]
    async fn a_user_needs_the_recorded_certificate_in_its_time() {
        let store = store("own", None).await;
        assert!(!users::are_in_use(&store.view()));
        write(&store, users::put(&store.view(), [record()])).await;
        let viewer =
            Caller::User { name: "ci".into(), role: Role::Viewer, grant: Grant::default() };
        assert_eq!(admit(&store, "ci", 1, 99), Ok(viewer));
        std::assert_matches!(admit(&store, "ci", 1, 100), Err(Refusal::Expired { .. }));
        assert_eq!(admit(&store, "ci", 2, 99), Err(Refusal::Unknown));
        assert_eq!(admit(&store, "other", 1, 99), Err(Refusal::Unknown));

        write(&store, users::suspend_all(&store.view())).await;
        assert_eq!(admit(&store, "ci", 1, 99), Err(Refusal::Suspended("ci".into())));
        write(&store, users::put(&store.view(), [User { role: "new".into(), ..record() }])).await;
        assert_eq!(admit(&store, "ci", 1, 99), Err(Refusal::UnknownRole("new".into())));
        write(&store, vec![users::remove("ci")]).await;
        assert_eq!(admit(&store, "ci", 1, 99), Err(Refusal::Unknown));
    }

    #[tokio::test]
    async fn credentials_end_with_their_root() {
        for (current, next, expect) in [
            ("own", None, State::Active),
            ("own", Some("other"), State::Rotating),
            ("other", Some("own"), State::Active),
            ("other", None, State::Rotated),
            ("other", Some("third"), State::Rotated),
        ] {
            let store = store(current, next).await;
            write(&store, users::put(&store.view(), [record()])).await;
            assert_eq!(State::of(&record(), &store.view(), SystemTime::UNIX_EPOCH), expect);
            assert_eq!(admit(&store, "ci", 1, 0).is_ok(), expect != State::Rotated);
        }
    }

    #[tokio::test]
    async fn a_node_needs_a_task_with_the_label() {
        let store = store("own", None).await;
        for (node_id, label) in
            [("with", "swarm.api"), ("without", "other"), ("removed", "swarm.api")]
        {
            let labels = [(label.to_owned(), "read".to_owned())].into();
            let task = Task {
                id: node_id.into(),
                node_id: node_id.into(),
                desired_state: TaskState::Running.into(),
                service_annotations: Some(Annotations { labels, ..Annotations::default() }),
                ..Task::default()
            };
            write(&store, vec![Write::CreateTask(Box::new(task))]).await;
            if node_id != "removed" {
                let node = Node { id: node_id.into(), ..Node::default() };
                store.update(|it| it.create(node)).await.expect("created");
            }
            assert_eq!(node(&store.view(), node_id).is_ok(), node_id == "with", "{node_id}");
        }
    }

    #[test]
    fn the_last_state_is_served_for_five_minutes() {
        for (seconds, expect) in [
            (Some(0), Ok(Knowledge::Current)),
            (Some(4), Ok(Knowledge::Current)),
            (Some(5), Ok(Knowledge::LastState)),
            (Some(299), Ok(Knowledge::LastState)),
            (Some(300), Err(Refusal::NoLeader)),
            (None, Err(Refusal::NoLeader)),
        ] {
            assert_eq!(Knowledge::after(seconds.map(Duration::from_secs)), expect, "{seconds:?}");
        }
    }
}

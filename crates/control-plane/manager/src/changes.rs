//! Reports the cluster's changes to this manager's own node, which turns them into Docker's service and node events.
//!
//! The format is that of SwarmKit's `manager/watchapi`. A manager that starts or joins first has to catch up; the
//! changes from that phase are old and not reported.

use std::time::Duration;

use swarm_base::Backoff;
use swarm_proto::v1::watch_message::Event;
use swarm_proto::v1::{Object as AnyObject, Resource, Secret, SecretSpec, WatchActionKind, object};
use swarm_raft::RaftNode;
use swarm_slot_copies::leader;
use swarm_store::{Change, Delta, Kind, Store};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Tasks change too often to report, and Docker has no events for them.
const REPORTED: &[Kind] =
    &[Kind::Node, Kind::Service, Kind::Network, Kind::Secret, Kind::Config, Kind::Resource];
/// The delay before the leader is asked again for its commit index. Changes in the meantime are missed.
const RETRY_FIRST: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_millis(250);
/// Enough for an election timeout. More would only pile up while the member is busy.
const REQUESTS_MAX: usize = 10;

/// Reports changes until the listener is gone. Changes that a follower receives as a snapshot are not reported.
pub(crate) async fn report(store: Store, raft: RaftNode, listener: mpsc::Sender<Event>) {
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    while !has_caught_up(&raft, &mut backoff).await {
        tokio::time::sleep(backoff.next_delay()).await;
    }
    let mut watch = store.watch(REPORTED);
    loop {
        for event in watch.next().await.changes.iter().filter_map(event) {
            if listener.send(event).await.is_err() {
                return;
            }
        }
    }
}

/// Whether this member has applied everything committed so far. Waits until there is a leader.
async fn has_caught_up(raft: &RaftNode, backoff: &mut Backoff) -> bool {
    let has_leader = raft.watch().wait_for(|status| status.leader.is_some()).await.is_ok();
    has_leader && commit_index(raft, backoff).await.is_some()
}

/// The result of the first request that ends. A leader drops requests until it has committed an entry of its term, and
/// a dropped one fails only after an election timeout. So further requests don't wait for that.
async fn commit_index(raft: &RaftNode, backoff: &mut Backoff) -> Option<u64> {
    let mut requests = JoinSet::new();
    loop {
        if requests.len() < REQUESTS_MAX {
            let raft = raft.clone();
            requests.spawn(async move { raft.read_index().await.ok()?.ok() });
        }
        if let Ok(ended) = tokio::time::timeout(backoff.next_delay(), requests.join_next()).await {
            return ended?.ok()?;
        }
    }
}

fn event(change: &Change) -> Option<Event> {
    match change {
        Change::Node(delta) => Some(of(delta, object::Object::Node)),
        Change::Service(delta) => Some(of(delta, object::Object::Service)),
        Change::Network(delta) => Some(of(delta, object::Object::Network)),
        Change::Secret(delta) => {
            Some(of(delta, |secret| object::Object::Secret(without_data(secret))))
        }
        Change::Config(delta) => Some(of(delta, object::Object::Config)),
        Change::Resource(delta) if has_started_empty(delta) => {
            Some(of(delta, object::Object::Resource))
        }
        _ => None,
    }
}

/// Whether the change records that a slot has started without its data.
fn has_started_empty(delta: &Delta<Resource>) -> bool {
    let empty_start = |resource: Option<&Resource>| leader::read(resource?)?.empty_start;
    let now = empty_start(delta.new.as_deref());
    now.is_some() && now != empty_start(delta.old.as_deref())
}

fn of<T: Clone>(delta: &Delta<T>, wrap: impl Fn(T) -> object::Object) -> Event {
    let wrap = |object: &std::sync::Arc<T>| AnyObject { object: Some(wrap(T::clone(object))) };
    let action = match (&delta.old, &delta.new) {
        (None, _) => WatchActionKind::WatchActionCreate,
        (Some(_), Some(_)) => WatchActionKind::WatchActionUpdate,
        (Some(_), None) => WatchActionKind::WatchActionRemove,
    };
    Event {
        action: action.into(),
        object: delta.new.as_ref().or(delta.old.as_ref()).map(wrap),
        old_object: delta.new.as_ref().and(delta.old.as_ref()).map(wrap),
    }
}

/// A secret without its data.
fn without_data(secret: Secret) -> Secret {
    let annotations = secret.spec.and_then(|spec| spec.annotations);
    Secret { spec: Some(SecretSpec { annotations, ..SecretSpec::default() }), ..secret }
}

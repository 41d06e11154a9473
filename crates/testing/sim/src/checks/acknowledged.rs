//! Durability: every write that was acknowledged to a client is in the state of every later leader.
//!
//! Each client write has a revision, which increases with each request for the same object. A client sends the next
//! request only after it has given up on the previous one. So a leader's state must contain the newest revision that
//! was acknowledged in an earlier term, or one that was requested later.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Annotations, Config, Node, Service, ServiceSpec};
use swarm_store::Tables;

use crate::violation::{Violation, violation};

/// The label with the revision.
pub(crate) const REVISION_LABEL: &str = "revision";

/// The clients' requests and acknowledgements, by object.
#[derive(Debug, Default)]
pub(crate) struct Acknowledged {
    objects: BTreeMap<Key, History>,
}

/// An object: a node by ID, or a service or config by name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Node(String),
    Service(String),
    Config(String),
}

#[derive(Debug, Default)]
struct History {
    requested: BTreeSet<u64>,
    /// Requests that remove the object.
    removals: BTreeSet<u64>,
    /// (term, revision).
    acknowledged: Vec<(u64, u64)>,
}

/// The acknowledged revisions at some time.
#[derive(Debug)]
pub(crate) struct Mark(BTreeMap<Key, u64>);

impl Acknowledged {
    pub(crate) fn request(&mut self, key: &Key, revision: u64, is_removal: bool) {
        let history = self.objects.entry(key.clone()).or_default();
        history.requested.insert(revision);
        if is_removal {
            history.removals.insert(revision);
        }
    }

    pub(crate) fn acknowledge(&mut self, key: &Key, revision: u64, term: u64) {
        self.objects.entry(key.clone()).or_default().acknowledged.push((term, revision));
    }

    /// How many writes were acknowledged.
    pub(crate) fn len(&self) -> usize {
        self.objects.values().map(|history| history.acknowledged.len()).sum()
    }

    /// What a linearizable read that starts now must return: the newest acknowledged revision of each object.
    pub(crate) fn mark(&self) -> Mark {
        let newest = |history: &History| history.acknowledged.iter().map(|(_, of)| *of).max();
        let marks = self.objects.iter();
        Mark(marks.filter_map(|(key, of)| Some((key.clone(), newest(of)?))).collect())
    }

    /// Checks the result of a linearizable read that started at `mark`.
    pub(crate) fn check_read(&self, mark: &Mark, tables: &Tables) -> Result<(), Violation> {
        mark.0.iter().try_for_each(|(key, least)| if self.holds(key, *least, tables) {Ok(())
} else {Err(violation!(
                "reads see acknowledged writes: {key:?} was acknowledged at revision {least}, a read returned {:?}",
                key.revision(tables)
            ))
})
    }

    /// Whether the tables contain this revision of an object, or one that was requested later.
    fn holds(&self, key: &Key, least: u64, tables: &Tables) -> bool {
        let Some(history) = self.objects.get(key) else { return true };
        match key.revision(tables) {
            // The last writer requested the previous spec, either directly or in case the update fails.
            Some(revision) if key.is_rolled_back(tables) => history.requested.contains(&revision),
            Some(revision) => revision >= least && history.requested.contains(&revision),
            None => history.removals.range(least..).next().is_some(),
        }
    }

    /// Checks the tables at the start of a leader's `term`.
    pub(crate) fn check(&self, term: u64, tables: &Tables) -> Result<(), Violation> {
        self.objects.iter().try_for_each(|(key, history)| {
            let before = history.acknowledged.iter().filter(|(of, _)| *of < term);
            let Some(least) = before.map(|(_, revision)| *revision).max() else { return Ok(()) };
            if self.holds(key, least, tables) {
                return Ok(());
            }
            let found = key.revision(tables);
            Err(violation!(
                "acknowledged writes survive: {key:?} was acknowledged at revision {least}, the leader of term {term} has {found:?}"
            ))
        })
    }
}

impl Key {
    pub(crate) fn revision(&self, tables: &Tables) -> Option<u64> {
        match self {
            Self::Node(id) => {
                let node = tables.get::<Node>(id)?;
                Some(revision(node.annotations()))
            }
            Self::Config(name) => {
                let config = tables.by_name::<Config>(name)?;
                Some(revision(config.spec.as_ref().and_then(|spec| spec.annotations.as_ref())))
            }
            Self::Service(name) => {
                let service = tables.by_name::<Service>(name)?;
                Some(revision(service.annotations()))
            }
        }
    }
}

impl Key {
    fn is_rolled_back(&self, tables: &Tables) -> bool {
        let Self::Service(name) = self else { return false };
        let service = tables.by_name::<Service>(name);
        // A new config replaces the status of a rollback, and keeps the revision.
        let labels =
            |spec: &Option<ServiceSpec>| spec.as_ref().map(|it| revision(it.annotations.as_ref()));
        if service.is_some_and(|service| labels(&service.spec) == labels(&service.previous_spec)) {
            return true;
        }
        service.and_then(|service| service.update_status.as_ref()).is_some_and(|status| {
            matches!(
                status.state(),
                UpdateState::RollbackStarted
                    | UpdateState::RollbackPaused
                    | UpdateState::RollbackCompleted
            )
        })
    }
}

/// The revision of an object; 0 if no client has written it.
pub(crate) fn revision(annotations: Option<&Annotations>) -> u64 {
    let label = annotations.and_then(|annotations| annotations.labels.get(REVISION_LABEL));
    label.and_then(|label| label.parse().ok()).unwrap_or_default()
}

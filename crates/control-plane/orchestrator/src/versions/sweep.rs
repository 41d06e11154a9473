//! The control loop for old versions: deletes each one when nothing needs it, and finishes replacements that did not fit
//! into one transaction.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use swarm_proto::v1::{Config, Secret, Service, Task, Volume};
use swarm_store::{Change, ControlLoop, Delta, PORTION, Tables, Write, releases};

use super::holders::{of_service, of_task, of_volume};
use super::{UNFINISHED_LABEL, Versioned, follow, is_hidden, public_name};
use crate::plan::first;

/// The old versions of configs and secrets, and what needs them. All of it is derived from the tables.
#[derive(Debug, Default)]
pub struct Versions {
    /// The IDs of the services, tasks and volumes that need each old version.
    holders: BTreeMap<String, BTreeSet<String>>,
    /// Whether there are old versions whose holders have not been looked for.
    has_new: bool,
    /// Old versions that may have no holder.
    released: BTreeSet<String>,
    /// Old versions that services still have to leave.
    unfinished: BTreeSet<String>,
    is_behind: bool,
}

impl ControlLoop for Versions {
    fn name(&self) -> &'static str {
        "versions"
    }

    fn resync(&mut self, _now: SystemTime, tables: &Tables) {
        *self = Self::default();
        tables.iter::<Secret>().for_each(|secret| self.track(&**secret));
        tables.iter::<Config>().for_each(|config| self.track(&**config));
        self.find_holders(tables);
    }

    fn observe(&mut self, _now: SystemTime, _tables: &Tables, change: &Change) {
        match change {
            Change::Secret(delta) => self.observe_version(delta),
            Change::Config(delta) => self.observe_version(delta),
            _ if self.holders.is_empty() => {}
            Change::Resource(_) if releases::ends_or_forgets(change) => self.release_all(),
            Change::Service(Delta { old, new }) => {
                old.iter().for_each(|it| self.release(&it.id, of_service(it)));
                new.iter().for_each(|it| self.hold(&it.id, of_service(it)));
            }
            Change::Task(Delta { old: Some(old), new: Some(new) })
                if old.has_ended() == new.has_ended() => {}
            Change::Task(Delta { old, new }) => {
                old.iter().for_each(|it| self.release(&it.id, of_task(it)));
                new.iter().for_each(|it| self.hold(&it.id, of_task(it)));
            }
            Change::Volume(Delta { old, new }) => {
                old.iter().for_each(|it| self.release(&it.id, of_volume(it)));
                new.iter().for_each(|it| self.hold(&it.id, of_volume(it)));
            }
            _ => {}
        }
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        self.find_holders(tables);
        let writes = match self.unfinished.first() {
            Some(id) => finish::<Secret>(now, tables, id)
                .or_else(|| finish::<Config>(now, tables, id))
                .unwrap_or_default(),
            None => self.delete_released(tables),
        };
        self.is_behind = !self.unfinished.is_empty() || !self.released.is_empty();
        writes
    }

    fn is_behind(&self) -> bool {
        self.is_behind
    }

    fn wakeup(&self) -> Option<SystemTime> {
        None
    }
}

impl Versions {
    fn observe_version<T: Versioned>(&mut self, delta: &Delta<T>) {
        match (&delta.old, &delta.new) {
            (_, Some(new)) => self.track(&**new),
            (Some(old), None) => {
                self.holders.remove(old.id());
                self.unfinished.remove(old.id());
                // Releases keep the earlier versions of a name only while that name exists.
                if !is_hidden(old.name()) {
                    self.release_all();
                }
            }
            (None, None) => {}
        }
    }

    fn track<T: Versioned>(&mut self, object: &T) {
        if !is_hidden(object.name()) {
            // A release may have given the version its name.
            self.holders.remove(object.id());
            self.unfinished.remove(object.id());
            return;
        }
        let id = object.id().to_owned();
        if object.annotations().is_some_and(|it| it.labels.contains_key(UNFINISHED_LABEL)) {
            self.unfinished.insert(id.clone())
        } else {
            self.unfinished.remove(&id)
        };
        self.released.insert(id.clone());
        self.holders.entry(id).or_default();
        self.has_new = true;
    }

    /// One pass over the tables serves all new old versions.
    fn find_holders(&mut self, tables: &Tables) {
        if std::mem::take(&mut self.has_new) {
            tables.iter::<Service>().for_each(|it| self.hold(&it.id, of_service(it)));
            tables.iter::<Task>().for_each(|it| self.hold(&it.id, of_task(it)));
            tables.iter::<Volume>().for_each(|it| self.hold(&it.id, of_volume(it)));
        }
    }

    fn hold<'a>(&mut self, holder: &str, ids: impl Iterator<Item = &'a str>) {
        for id in ids {
            if let Some(holders) = self.holders.get_mut(id).filter(|it| !it.contains(holder)) {
                holders.insert(holder.to_owned());
            }
        }
    }

    fn release<'a>(&mut self, holder: &str, ids: impl Iterator<Item = &'a str>) {
        for id in ids {
            if self.holders.get_mut(id).is_some_and(|it| it.remove(holder) && it.is_empty()) {
                self.released.insert(id.to_owned());
            }
        }
    }

    fn release_all(&mut self) {
        let unheld = self.holders.iter().filter(|(_, holders)| holders.is_empty());
        self.released.extend(unheld.map(|(id, _)| id.clone()));
    }

    fn delete_released(&mut self, tables: &Tables) -> Vec<Write> {
        let held = LazyCell::new(|| crate::release::files::held(tables));
        let released = first(&mut self.released, PORTION).into_iter();
        let unused = released.filter(|id| {
            self.holders.get(id).is_some_and(BTreeSet::is_empty) && !held.contains(id)
        });
        let delete = |id: String| match tables.get::<Secret>(&id) {
            Some(_) => Secret::delete(id),
            None => Config::delete(id),
        };
        unused.map(delete).collect()
    }
}

/// Moves the next services to the newest version, and with the last of them marks the replacement as finished. `None`
/// if the object is of another kind.
fn finish<T: Versioned>(now: SystemTime, tables: &Tables, id: &str) -> Option<Vec<Write>> {
    let old = tables.get::<T>(id)?;
    let new = tables.by_name::<T>(public_name(old.name()));
    let services =
        tables.iter::<Service>().filter_map(|service| follow(tables, service, &**new?, now));
    let mut writes: Vec<Write> =
        services.take(PORTION).map(|service| Write::UpdateService(Box::new(service))).collect();
    if writes.len() < PORTION {
        let mut old = T::clone(old);
        old.hide().labels.remove(UNFINISHED_LABEL);
        writes.push(old.update());
    }
    Some(writes)
}

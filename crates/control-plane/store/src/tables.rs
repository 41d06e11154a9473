//! The complete state of the cluster: all tables with their indexes, at one version.

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use swarm_proto::v1::{
    Cluster, Config, Extension, Network, Node, Resource, Secret, Service, Task, Volume,
};

use crate::DEFAULT_CLUSTER_NAME;
use crate::change::{Change, Delta};
use crate::error::Error;
use crate::image_index::ImageIndex;
use crate::object::Object;
use crate::table::Table;

/// An object that has a table.
pub trait Stored: Object {
    #[doc(hidden)]
    fn table(tables: &Tables) -> &Table<Self>;
    #[doc(hidden)]
    fn table_mut(tables: &mut Tables) -> &mut Table<Self>;
    #[doc(hidden)]
    fn change(delta: Delta<Self>) -> Change;
}

macro_rules! stored {
    ($($kind:ident, $field:ident;)*) => {
        $(impl Stored for $kind {
            fn table(tables: &Tables) -> &Table<Self> {
                &tables.$field
            }

            fn table_mut(tables: &mut Tables) -> &mut Table<Self> {
                &mut tables.$field
            }

            fn change(delta: Delta<Self>) -> Change {
                Change::$kind(delta)
            }
        })*
    };
}

stored! {
    Node, nodes;
    Service, services;
    Task, tasks;
    Network, networks;
    Cluster, clusters;
    Secret, secrets;
    Resource, resources;
    Extension, extensions;
    Config, configs;
    Volume, volumes;
}

/// All tables at one version. A clone shares all objects, but later writes to one don't affect the other.
#[derive(Debug, Clone, Default)]
pub struct Tables {
    pub(crate) nodes: Table<Node>,
    pub(crate) services: Table<Service>,
    pub(crate) tasks: Table<Task>,
    pub(crate) networks: Table<Network>,
    pub(crate) clusters: Table<Cluster>,
    pub(crate) secrets: Table<Secret>,
    pub(crate) resources: Table<Resource>,
    pub(crate) extensions: Table<Extension>,
    pub(crate) configs: Table<Config>,
    pub(crate) volumes: Table<Volume>,
    /// (service, slot, task): for look-ups by service and by slot.
    tasks_by_slot: OrdSet<(Arc<str>, u64, Arc<str>)>,
    /// The tasks of each node that has any.
    tasks_by_node: OrdMap<Arc<str>, OrdSet<Arc<str>>>,
    services_by_image: ImageIndex,
    pub(crate) version: u64,
}

impl Tables {
    /// The object with this identifier.
    pub fn get<T: Stored>(&self, id: &str) -> Option<&Arc<T>> {
        T::table(self).get(id)
    }

    /// The object with this name, compared case-insensitively; always `None` for nodes and tasks.
    pub fn by_name<T: Stored>(&self, name: &str) -> Option<&Arc<T>> {
        T::table(self).by_name(name)
    }

    /// The objects whose identifiers begin with `prefix`, sorted by identifier.
    pub fn by_id_prefix<'a, T: Stored>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a Arc<T>> {
        T::table(self).by_id_prefix(prefix)
    }

    /// All objects of a table, by identifier.
    pub fn iter<T: Stored>(&self) -> impl Iterator<Item = &Arc<T>> {
        T::table(self).iter()
    }

    /// How many objects a table has.
    pub fn len<T: Stored>(&self) -> usize {
        T::table(self).len()
    }

    /// Whether a table has no objects.
    pub fn is_empty<T: Stored>(&self) -> bool {
        self.len::<T>() == 0
    }

    /// The tasks of a service, by slot and identifier.
    pub fn tasks_by_service(&self, service: &str) -> impl Iterator<Item = &Arc<Task>> {
        self.slots(service, 0, u64::MAX)
    }

    /// All stored tasks of this slot of a service, old ones included.
    pub fn tasks_by_slot(&self, service: &str, slot: u64) -> impl Iterator<Item = &Arc<Task>> {
        self.slots(service, slot, slot)
    }

    fn slots(&self, service: &str, first: u64, last: u64) -> impl Iterator<Item = &Arc<Task>> {
        let service: Arc<str> = service.into();
        let start = (service.clone(), first, Arc::from(""));
        self.tasks_by_slot
            .range((Bound::Included(start), Bound::Unbounded))
            .take_while(move |(of, slot, _)| *of == service && *slot <= last)
            .filter_map(|(_, _, id)| self.tasks.get(id))
    }

    /// The tasks assigned to a node, by identifier.
    pub fn tasks_by_node(&self, node: &str) -> impl Iterator<Item = &Arc<Task>> {
        let ids = self.tasks_by_node.get(node);
        ids.into_iter().flatten().filter_map(|id| self.tasks.get(id))
    }

    /// A few services, one of which has had the newest digest or build under this image name, if any service has.
    pub fn services_with_newest_image(&self, name: &str) -> impl Iterator<Item = &Arc<Service>> {
        self.services_by_image.candidates(name).filter_map(|id| self.services.get(id))
    }

    /// The one cluster object.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.by_name(DEFAULT_CLUSTER_NAME)
    }

    /// The version of the newest write in these tables.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Adds an object unchanged.
    ///
    /// # Errors
    /// [`Error::Exists`], [`Error::NameConflict`].
    pub fn create<T: Stored>(&mut self, object: T) -> Result<Change, Error> {
        if T::table(self).get(object.id()).is_some() {
            return Err(Error::Exists { kind: T::KIND, id: object.id().to_owned() });
        }
        T::table(self).check_name(&object)?;
        Ok(self.put_with_key(&object.id().into(), Arc::new(object)))
    }

    /// Replaces an object unchanged.
    ///
    /// # Errors
    /// [`Error::NotFound`], [`Error::NameConflict`].
    pub fn update<T: Stored>(&mut self, object: T) -> Result<Change, Error> {
        let key = self.get_key_value::<T>(object.id())?.0.clone();
        self.update_with_key(&key, object)
    }

    /// An object that must exist, and its identifier as stored in its table.
    pub(crate) fn get_key_value<T: Stored>(&self, id: &str) -> Result<(&Arc<str>, &Arc<T>), Error> {
        let held = T::table(self).get_key_value(id);
        held.ok_or_else(|| Error::NotFound { kind: T::KIND, id: id.to_owned() })
    }

    /// Replaces the object that was found under `key`, which saves a look-up.
    pub(crate) fn update_with_key<T: Stored>(
        &mut self,
        key: &Arc<str>,
        object: T,
    ) -> Result<Change, Error> {
        T::table(self).check_name(&object)?;
        Ok(self.put_with_key(key, Arc::new(object)))
    }

    /// Removes an object.
    ///
    /// # Errors
    /// [`Error::NotFound`].
    pub fn delete<T: Stored>(&mut self, id: &str) -> Result<Change, Error> {
        self.remove::<T>(id).ok_or_else(|| Error::NotFound { kind: T::KIND, id: id.to_owned() })
    }

    /// Inserts or replaces an object without checks: this is how replicas apply the log.
    pub(crate) fn put<T: Stored>(&mut self, new: Arc<T>) -> Change {
        let key = T::table(self).key(new.id());
        self.put_with_key(&key, new)
    }

    fn put_with_key<T: Stored>(&mut self, key: &Arc<str>, new: Arc<T>) -> Change {
        self.version = self.version.max(new.version());
        let old = T::table_mut(self).put(key, new.clone());
        let change = T::change(Delta { old, new: Some(new) });
        self.index(key, &change);
        change
    }

    pub(crate) fn remove<T: Stored>(&mut self, id: &str) -> Option<Change> {
        let old = T::table_mut(self).remove(id)?;
        let change = T::change(Delta { old: Some(old), new: None });
        self.index(&id.into(), &change);
        Some(change)
    }

    /// Updates the indexes after a change; `id` is the changed object's.
    fn index(&mut self, id: &Arc<str>, change: &Change) {
        match change {
            Change::Task(delta) => self.index_task(id, delta),
            Change::Service(delta) => self.services_by_image.follow(id, delta),
            _ => {}
        }
    }

    fn index_task(&mut self, id: &Arc<str>, Delta { old, new }: &Delta<Task>) {
        if old.as_deref().map(slot_of) != new.as_deref().map(slot_of) {
            if let Some(task) = old {
                let key = self.slot_key(id, task);
                self.tasks_by_slot.remove(&key);
            }
            if let Some(task) = new {
                let key = self.slot_key(id, task);
                self.tasks_by_slot.insert(key);
            }
        }
        let old_node = old.as_deref().and_then(node_of);
        let new_node = new.as_deref().and_then(node_of);
        if old_node != new_node {
            if let Some(node) = old_node {
                self.remove_from_node(node, id);
            }
            if let Some(node) = new_node {
                self.add_to_node(node, id.clone());
            }
        }
    }

    fn remove_from_node(&mut self, node: &str, id: &Arc<str>) {
        let Some(ids) = self.tasks_by_node.get_mut(node) else { return };
        ids.remove(id);
        if ids.is_empty() {
            self.tasks_by_node.remove(node);
        }
    }

    fn add_to_node(&mut self, node: &str, id: Arc<str>) {
        if let Some(ids) = self.tasks_by_node.get_mut(node) {
            ids.insert(id);
            return;
        }
        self.tasks_by_node.insert(self.nodes.key(node), OrdSet::unit(id));
    }

    /// Index keys share the identifiers of the tables.
    fn slot_key(&self, id: &Arc<str>, task: &Task) -> (Arc<str>, u64, Arc<str>) {
        (self.services.key(&task.service_id), task.slot, id.clone())
    }
}

/// The task's service and slot.
fn slot_of(task: &Task) -> (&str, u64) {
    (&task.service_id, task.slot)
}

/// The node that a task is assigned to, if any.
fn node_of(task: &Task) -> Option<&str> {
    Some(task.node_id.as_str()).filter(|id| !id.is_empty())
}

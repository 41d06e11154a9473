//! The containers in memory, by ID and by name; names are unique.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use swarm_base::error::{Error, Result};

use super::instance::Container;
use crate::container_id::ContainerId;

/// All containers of the engine. Clones share them. No method holds the lock while it reads a container's record.
#[derive(Debug, Clone, Default)]
pub(crate) struct Containers(Arc<Mutex<Index>>);

#[derive(Debug, Default)]
struct Index {
    by_id: BTreeMap<ContainerId, Arc<Container>>,
    by_name: HashMap<String, ContainerId>,
}

impl Containers {
    /// Reserves a name for a container. The error says which container has it.
    pub(crate) fn reserve_name(&self, name: &str, id: &ContainerId) -> Result<()> {
        let by_name = &mut self.0.lock().by_name;
        match by_name.get(name) {
            Some(owner) if owner != id => Err(Error::conflict(format!(
                "Conflict. The container name \"/{name}\" is already in use by container \"{owner}\". \
                 You have to remove (or rename) that container to be able to reuse that name."
            ))),
            _ => {
                by_name.insert(name.to_owned(), id.clone());
                Ok(())
            }
        }
    }

    /// Releases a name.
    pub(crate) fn release_name(&self, name: &str) {
        self.0.lock().by_name.remove(name);
    }

    /// Adds a container whose name is reserved.
    pub(crate) fn insert(&self, container: Arc<Container>) {
        self.0.lock().by_id.insert(container.id.clone(), container);
    }

    /// Removes a container and its name.
    pub(crate) fn remove(&self, id: &ContainerId) {
        let mut index = self.0.lock();
        index.by_id.remove(id);
        index.by_name.retain(|_, owner| owner != id);
    }

    /// All containers.
    pub(crate) fn all(&self) -> Vec<Arc<Container>> {
        self.0.lock().by_id.values().cloned().collect()
    }

    /// The container that a user's reference stands for: an ID, a name, a unique prefix of an ID, or the name of a link.
    pub(crate) fn get(&self, reference: &str) -> Result<Arc<Container>> {
        let found = self.0.lock().resolve(reference);
        found.or_else(|error| self.linked_as(reference).ok_or(error))
    }

    /// The full ID for a reference.
    pub(crate) fn resolve(&self, reference: &str) -> Result<ContainerId> {
        self.get(reference).map(|container| container.id.clone())
    }

    /// The container that has this name through a link: `PARENT/ALIAS`.
    fn linked_as(&self, name: &str) -> Option<Arc<Container>> {
        let (parent, alias) = name.trim_start_matches('/').split_once('/')?;
        let parent = self.get(parent).ok()?;
        let id = parent.read(|record| record.links.get(alias).cloned())?;
        self.get(id.as_str()).ok()
    }
}

impl Index {
    /// Finds a container by its full ID, then by name, then by a unique prefix of the ID (moby: `GetContainer`).
    fn resolve(&self, wanted: &str) -> Result<Arc<Container>> {
        let missing = || Error::not_found(format!("No such container: {wanted}"));
        let id = ContainerId(wanted.to_owned());
        if let Some(container) = self.by_id.get(&id) {
            return Ok(container.clone());
        }
        let name = wanted.trim_prefix('/');
        if let Some(container) = self.by_name.get(name).and_then(|id| self.by_id.get(id)) {
            return Ok(container.clone());
        }
        if wanted.is_empty() {
            return Err(missing());
        }
        let mut matching =
            self.by_id.range(id..).take_while(|(id, _)| id.as_str().starts_with(wanted));
        match (matching.next(), matching.next()) {
            (Some((_, only)), None) => Ok(only.clone()),
            (Some(_), Some(_)) => {
                Err(Error::invalid(format!("multiple IDs found with provided prefix: {wanted}")))
            }
            (None, _) => Err(missing()),
        }
    }
}

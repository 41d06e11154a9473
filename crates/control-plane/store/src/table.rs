//! One table: objects by identifier and, where names are unique, by name.

use std::sync::Arc;

use imbl::OrdMap;

use crate::error::Error;
use crate::key::Key;
use crate::object::Object;

/// Objects of one kind in a persistent map; a clone shares all of them.
#[derive(Debug, Clone)]
pub struct Table<T> {
    objects: OrdMap<Key, Arc<T>>,
    /// Lower-cased, because SwarmKit compares names case-insensitively.
    names: OrdMap<Arc<str>, Arc<str>>,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self { objects: OrdMap::new(), names: OrdMap::new() }
    }
}

impl<T: Object> Table<T> {
    pub(crate) fn get(&self, id: &str) -> Option<&Arc<T>> {
        self.objects.get(&Key::new(id))
    }

    /// The object, and its identifier as stored in the table.
    pub(crate) fn get_key_value(&self, id: &str) -> Option<(&Arc<str>, &Arc<T>)> {
        self.objects.get_key_value(&Key::new(id)).map(|(key, object)| (key.id(), object))
    }

    /// The identifier as stored in the table, for sharing; a new one if the object does not exist.
    pub(crate) fn key(&self, id: &str) -> Arc<str> {
        self.get_key_value(id).map_or_else(|| id.into(), |(id, _)| id.clone())
    }

    pub(crate) fn by_name(&self, name: &str) -> Option<&Arc<T>> {
        self.get(self.names.get(&*name.to_lowercase())?)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<T>> {
        self.objects.values()
    }

    pub(crate) fn len(&self) -> usize {
        self.objects.len()
    }

    pub(crate) fn by_id_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<T>> {
        self.objects
            .range(Key::new(prefix)..)
            .take_while(move |(key, _)| key.id().starts_with(prefix))
            .map(|(_, object)| object)
    }

    /// Refuses a name that another object already has.
    pub(crate) fn check_name(&self, object: &T) -> Result<(), Error> {
        let name = object.name();
        if name.is_empty() {
            return Ok(());
        }
        match self.names.get(&*name.to_lowercase()) {
            Some(holder) if &**holder != object.id() => {
                Err(Error::NameConflict { kind: T::KIND, name: name.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Replaces the object with this identifier (`key`) and returns the old one.
    pub(crate) fn put(&mut self, key: &Arc<str>, object: Arc<T>) -> Option<Arc<T>> {
        let Some(held) = self.objects.get_mut(&Key::new(&**key)) else {
            self.add_name(object.name(), key);
            self.objects.insert(Key::new(key.clone()), object);
            return None;
        };
        let old = std::mem::replace(held, object.clone());
        if old.name() != object.name() {
            self.remove_name(old.name());
            self.add_name(object.name(), key);
        }
        Some(old)
    }

    pub(crate) fn remove(&mut self, id: &str) -> Option<Arc<T>> {
        let old = self.objects.remove(&Key::new(id))?;
        self.remove_name(old.name());
        Some(old)
    }

    fn add_name(&mut self, name: &str, key: &Arc<str>) {
        if !name.is_empty() {
            self.names.insert(name.to_lowercase().into(), key.clone());
        }
    }

    fn remove_name(&mut self, name: &str) {
        if !name.is_empty() {
            self.names.remove(&*name.to_lowercase());
        }
    }
}

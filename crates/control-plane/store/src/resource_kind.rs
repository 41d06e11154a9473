//! Keeps our own messages in the store, as resources.
//!
//! Stock and older managers replicate a resource without reading its payload, so they lose nothing of it.

use std::collections::BTreeMap;

use prost::Message;
use prost_types::Any;
use swarm_proto::v1::{Annotations, Extension, Resource};

use crate::{Tables, Write};

/// A kind of resource.
pub struct ResourceKind {
    /// Also the name of the extension that defines it.
    pub name: &'static str,
    /// The full name of the message in its payload.
    pub type_name: &'static str,
    /// What the resources are for.
    pub description: &'static str,
}

impl ResourceKind {
    /// The payload of the resource with this key.
    pub fn get<'a>(&self, tables: &'a Tables, key: &str) -> Option<&'a [u8]> {
        Some(&tables.get::<Resource>(&self.id(key))?.payload.as_ref()?.value)
    }

    /// The payloads of all resources of this kind, in the order of their keys.
    pub fn all<'a>(&self, tables: &'a Tables) -> Vec<&'a [u8]> {
        let prefix = self.id("");
        let ids = tables.by_id_prefix::<Resource>(&prefix).map(|resource| &resource.id);
        ids.filter_map(|id| self.get(tables, &id[prefix.len()..])).collect()
    }

    /// Whether a resource of this kind was ever stored.
    pub fn is_defined(&self, tables: &Tables) -> bool {
        tables.by_name::<Extension>(self.name).is_some()
    }

    /// The writes that store these payloads under their keys.
    pub fn put_all(
        &self,
        tables: &Tables,
        payloads: &BTreeMap<String, impl Message>,
    ) -> Vec<Write> {
        let mut writes = Vec::new();
        // Stock managers refuse a resource of an unknown kind.
        if !payloads.is_empty() && !self.is_defined(tables) {
            writes.push(Write::CreateExtension(Box::new(Extension {
                id: self.name.to_owned(),
                annotations: named(self.name),
                description: self.description.to_owned(),
                ..Extension::default()
            })));
        }
        writes.extend(payloads.iter().map(|(key, it)| self.put(tables, key, it.encode_to_vec())));
        writes
    }

    fn put(&self, tables: &Tables, key: &str, value: Vec<u8>) -> Write {
        let id = self.id(key);
        let type_url = format!("type.googleapis.com/{}", self.type_name);
        let payload = Some(Any { type_url, value });
        match tables.get::<Resource>(&id) {
            Some(old) => {
                Write::UpdateResource(Box::new(Resource { payload, ..Resource::clone(old) }))
            }
            None => Write::CreateResource(Box::new(Resource {
                annotations: named(&id),
                id,
                meta: None,
                kind: self.name.to_owned(),
                payload,
            })),
        }
    }

    /// The ID of the resource with this key.
    pub fn id(&self, key: &str) -> String {
        format!("{}.{key}", self.name)
    }
}

fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.to_owned(), ..Annotations::default() })
}

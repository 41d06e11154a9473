//! Keeps each slot's `SlotData` in the store, as a `Resource`.
//!
//! Stock and older managers replicate a resource without reading its payload, so they lose nothing of it. A record is
//! found by the service's name, so it outlives the service and serves the next one with that name.

use std::collections::BTreeMap;

use prost::Message;
use prost_types::Any;
use swarm_proto::v1::{Annotations, Extension, Resource, Service, SlotData};
use swarm_store::{Object as _, Tables, Write};

use super::state::{SlotState, begin_lineage};

pub(super) const SLOTS: Kind = Kind {
    name: "swarm-slot-data",
    type_name: "SlotData",
    description: "where the local volumes of a slot are",
};
/// How many records of removed services without the label are kept. They serve only for a notice.
const LEFTOVERS_MAX: usize = 1000;

/// A kind of resource.
pub(super) struct Kind {
    /// Also the name of the extension that defines it.
    pub(super) name: &'static str,
    /// The message in its payload.
    pub(super) type_name: &'static str,
    pub(super) description: &'static str,
}

impl Kind {
    /// The payload of the resource with this key.
    pub(super) fn get<'a>(&self, tables: &'a Tables, key: &str) -> Option<&'a [u8]> {
        Some(&tables.get::<Resource>(&self.id(key))?.payload.as_ref()?.value)
    }

    /// The writes that store these payloads under their keys.
    pub(super) fn put_all(
        &self,
        tables: &Tables,
        payloads: &BTreeMap<String, impl Message>,
    ) -> Vec<Write> {
        let mut writes = Vec::new();
        // Stock managers refuse a resource of an unknown kind.
        if !payloads.is_empty() && tables.by_name::<Extension>(self.name).is_none() {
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
        let type_url = format!("type.googleapis.com/docker.swarmkit.v1.{}", self.type_name);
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

    fn id(&self, key: &str) -> String {
        format!("{}.{key}", self.name)
    }
}

/// The record in a resource; `None` for other kinds.
pub fn read(resource: &Resource) -> Option<SlotData> {
    decode(&resource.payload.as_ref().filter(|_| resource.kind == SLOTS.name)?.value)
}

pub(super) fn get(tables: &Tables, slot: &str) -> Option<SlotData> {
    decode(SLOTS.get(tables, slot)?)
}

/// The name of a slot, as in `db.1`. Like the names of services, it ignores case.
pub(super) fn slot_name(service_name: &str, number: u64) -> String {
    format!("{}.{number}", service_name.to_lowercase())
}

/// The name of a slot's service, and the slot's number.
pub(super) fn split_slot_name(slot: &str) -> (&str, u64) {
    let (service_name, number) = slot.rsplit_once('.').unwrap_or_default();
    (service_name, number.parse().unwrap_or_default())
}

/// Deletes the oldest records of removed services beyond the limit. Those of tied slots always stay.
pub(super) fn delete_leftovers(tables: &Tables) -> Vec<Write> {
    if tables.len::<Resource>() <= LEFTOVERS_MAX {
        return Vec::new();
    }
    let is_left_over = |data: SlotData| {
        let (service_name, _) = split_slot_name(&data.slot);
        SlotState::of(&data) == SlotState::Untied
            && tables.by_name::<Service>(service_name).is_none()
    };
    let mut leftovers: Vec<_> =
        tables.iter::<Resource>().filter(|it| read(it).is_some_and(is_left_over)).collect();
    leftovers.sort_by_key(|resource| resource.version());
    leftovers.truncate(leftovers.len().saturating_sub(LEFTOVERS_MAX));
    leftovers.into_iter().map(|resource| Write::DeleteResource(resource.id.clone())).collect()
}

fn decode(bytes: &[u8]) -> Option<SlotData> {
    let mut data = SlotData::decode(bytes).ok()?;
    // The records of version 0.1.0 have no lineage.
    begin_lineage(&mut data);
    Some(data)
}

fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.to_owned(), ..Annotations::default() })
}

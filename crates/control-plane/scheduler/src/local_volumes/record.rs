//! Keeps each slot's `SlotData` in the store, as a `Resource`.
//!
//! Stock and older managers replicate a resource without reading its payload, so they lose nothing of it. A record is
//! found by the service's name, so it outlives the service and serves the next one with that name.

use prost::Message as _;
use prost_types::Any;
use swarm_proto::v1::{Annotations, Extension, Resource, Service, SlotData};
use swarm_store::{Object as _, Tables, Write};

/// The kind of these resources, and the name of the extension that defines it.
const KIND: &str = "swarm-slot-data";
const TYPE_URL: &str = "type.googleapis.com/docker.swarmkit.v1.SlotData";
/// How many records of removed services without the label are kept. They serve only for a notice.
const LEFTOVERS_MAX: usize = 1000;

/// The record in a resource; `None` for other kinds.
pub fn read(resource: &Resource) -> Option<SlotData> {
    let payload = resource.payload.as_ref().filter(|_| resource.kind == KIND)?;
    SlotData::decode(&*payload.value).ok()
}

/// The name of a slot, as in `db.1`. Like the names of services, it ignores case.
pub(super) fn slot_name(service: &Service, number: u64) -> String {
    format!("{}.{number}", service.name().to_lowercase())
}

pub(super) fn get(tables: &Tables, slot: &str) -> Option<SlotData> {
    read(tables.get::<Resource>(&id(slot))?)
}

/// The write that must come before the first record: stock managers refuse a resource of an unknown kind.
pub(super) fn define_kind(tables: &Tables) -> Option<Write> {
    tables.by_name::<Extension>(KIND).is_none().then(|| {
        Write::CreateExtension(Box::new(Extension {
            id: KIND.to_owned(),
            annotations: named(KIND),
            description: "where the local volumes of a slot are".to_owned(),
            ..Extension::default()
        }))
    })
}

pub(super) fn put(tables: &Tables, data: &SlotData) -> Write {
    let id = id(&data.slot);
    let payload = Some(Any { type_url: TYPE_URL.to_owned(), value: data.encode_to_vec() });
    match tables.get::<Resource>(&id) {
        Some(old) => Write::UpdateResource(Box::new(Resource { payload, ..Resource::clone(old) })),
        None => Write::CreateResource(Box::new(Resource {
            annotations: named(&id),
            id,
            meta: None,
            kind: KIND.to_owned(),
            payload,
        })),
    }
}

/// Deletes the oldest records of removed services beyond the limit. Those of marked volumes always stay.
pub(super) fn delete_leftovers(tables: &Tables) -> Vec<Write> {
    if tables.len::<Resource>() <= LEFTOVERS_MAX {
        return Vec::new();
    }
    let is_left_over = |data: SlotData| {
        let service_name = data.slot.rsplit_once('.').map_or("", |(name, _)| name);
        !data.is_marked && tables.by_name::<Service>(service_name).is_none()
    };
    let mut leftovers: Vec<_> =
        tables.iter::<Resource>().filter(|it| read(it).is_some_and(is_left_over)).collect();
    leftovers.sort_by_key(|resource| resource.version());
    leftovers.truncate(leftovers.len().saturating_sub(LEFTOVERS_MAX));
    leftovers.into_iter().map(|resource| Write::DeleteResource(resource.id.clone())).collect()
}

fn id(slot: &str) -> String {
    format!("{KIND}.{slot}")
}

fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.to_owned(), ..Annotations::default() })
}

//! The records of names: in which order the managers have given a tag to images.
//!
//! A manager reports the time of each tag on its own clock. That time only shows that the tag was given again. The leader
//! puts each new naming after those in the record, and confirms the manager's report once the record is stored.
//!
//! A naming is *late* if the leader finds it in a manager's first report, as after a lost quorum or a promotion. It comes
//! last as well if its manager has witnessed the newest build. Otherwise nobody knows which came first, and a build that a
//! leader saw being named keeps the name. Only between two such late builds do the clocks break the tie.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use swarm_docker_values::digest::Digest;
use swarm_proto::id::NodeId;
use swarm_proto::images::{Name, NameRecord, Naming, StoredImage};
use swarm_proto::v1::{Node, Service};
use swarm_store::{ResourceKind, Tables, Write};

use crate::holdings::{Holdings, is_from_registry, is_reporting_manager, live_node};
use crate::named::named_images;

const RECORDS: ResourceKind = ResourceKind {
    name: "swarm-image-name",
    type_name: "swarm.images.v1.NameRecord",
    description: "in which order the managers have given a name to images",
};
/// Only the names that were given last have a record, since pipelines may use a new tag for each build.
pub(crate) const RECORDS_MAX: usize = 1000;

/// What the leader knows about names besides the records.
#[derive(Debug, Default)]
pub(crate) struct Names {
    /// For each manager whose report is recorded, the latest time in that report. Only newer namings are not late.
    recorded_until: BTreeMap<NodeId, u64>,
}

/// What brings the records up to date with the managers' reports.
#[derive(Debug, Default)]
pub struct Recording {
    /// They may be stored in several transactions, in this order.
    pub writes: Vec<Write>,
    until: BTreeMap<NodeId, u64>,
}

impl Names {
    pub(crate) fn forget(&mut self, node_id: &str) {
        self.recorded_until.remove(node_id);
    }

    pub(crate) fn note_recorded(&mut self, recording: Recording) {
        self.recorded_until = recording.until;
    }

    /// The record of a name, with the reports that are not stored yet.
    pub(crate) fn current(&self, tables: &Tables, holdings: &Holdings, name: &str) -> NameRecord {
        let heard = heard_managers(tables, holdings);
        let images = holdings.everywhere(name).filter(|(node_id, _)| heard.contains(node_id));
        let reported = images.filter_map(|(node_id, image)| {
            let tag = tags(image).find(|tag| tag.reference == name)?;
            Some(self.naming(node_id, image, tag))
        });
        let mut record = stored(tables, name).unwrap_or_default();
        drop_departed(&mut record, tables, holdings);
        revise(&mut record, &heard, reported.collect(), order_in_services(tables, name));
        record
    }

    pub(crate) fn plan(&self, tables: &Tables, holdings: &Holdings) -> Recording {
        let heard = heard_managers(tables, holdings);
        let old = RECORDS.all(tables).into_iter().filter_map(|it| NameRecord::decode(it).ok());
        let old: BTreeMap<String, NameRecord> = old.map(|it| (it.name.clone(), it)).collect();
        let mut reported: BTreeMap<&str, Vec<Naming>> =
            old.keys().map(|name| (name.as_str(), Vec::new())).collect();
        let mut until = BTreeMap::new();
        for (node_id, images) in holdings.nodes().filter(|(node_id, _)| heard.contains(node_id)) {
            let latest = until.entry(node_id.clone()).or_insert(0);
            for image in images {
                for tag in tags(image) {
                    let naming = self.naming(node_id, image, tag);
                    *latest = naming.tagged_at_nanos.max(*latest);
                    reported.entry(&tag.reference).or_default().push(naming);
                }
            }
        }

        let floors = orders_in_services(tables);
        let mut records = Vec::new();
        for (name, namings) in reported {
            let mut record = old.get(name).cloned().unwrap_or_default();
            name.clone_into(&mut record.name);
            drop_departed(&mut record, tables, holdings);
            revise(&mut record, &heard, namings, floors.get(name).copied().unwrap_or(0));
            if record.namings.iter().any(|naming| !naming.is_removed) {
                records.push(record);
            }
        }
        records.sort_by_key(|record| Reverse(last_order(record)));
        records.truncate(RECORDS_MAX);

        let kept: BTreeSet<&String> = records.iter().map(|record| &record.name).collect();
        let dropped = old.keys().filter(|name| !kept.contains(name));
        let mut writes: Vec<Write> =
            dropped.map(|name| Write::DeleteResource(RECORDS.id(&key(name)))).collect();
        let changed = records.into_iter().filter(|record| old.get(&record.name) != Some(record));
        writes.extend(RECORDS.put_all(tables, &changed.map(|it| (key(&it.name), it)).collect()));
        Recording { writes, until }
    }

    /// A naming as its manager reports it, without an order.
    fn naming(&self, node_id: &NodeId, image: &StoredImage, tag: &Name) -> Naming {
        // Older nodes only tell when the image last got any name.
        let tagged_at_nanos =
            if tag.tagged_at_nanos == 0 { image.tagged_at_nanos } else { tag.tagged_at_nanos };
        let is_build = !image.is_fetched && !is_from_registry(image, &tag.reference);
        Naming {
            node_id: node_id.to_string(),
            image_id: if is_build { image.id.clone() } else { String::new() },
            architecture: image.architecture.clone(),
            tagged_at_nanos,
            is_late: self.recorded_until.get(node_id).is_none_or(|it| tagged_at_nanos <= *it),
            ..Naming::default()
        }
    }
}

/// The greatest order that a manager's image or a service's image has under a name.
pub fn latest_order(tables: &Tables, name: &str) -> u64 {
    let recorded = stored(tables, name).map_or(0, |record| last_order(&record));
    recorded.max(order_in_services(tables, name))
}

/// The build that got the name last, among those that still have it.
pub(crate) fn newest_build(record: &NameRecord) -> Option<&Naming> {
    let builds = record.namings.iter().filter(|it| !it.is_removed && !it.image_id.is_empty());
    builds.max_by_key(|naming| naming.order)
}

/// Adds what the `heard` managers have under the name now. What they have named since comes after `floor` too.
fn revise(record: &mut NameRecord, heard: &BTreeSet<&NodeId>, reported: Vec<Naming>, floor: u64) {
    // A removed naming stays, or it would count as new if a report had only left it out.
    for naming in &mut record.namings {
        naming.is_removed |= heard.iter().any(|id| id.as_str() == naming.node_id);
    }
    let mut news = Vec::new();
    for naming in reported {
        match record.namings.iter_mut().find(|known| is_same(known, &naming)) {
            Some(known) => {
                known.is_removed = false;
                // A push makes a registry's image of a build.
                known.image_id = naming.image_id;
            }
            None => news.push(naming),
        }
    }
    // Commands that have not waited for each other may come in any order.
    news.sort_by_key(|naming| (!naming.is_late, naming.tagged_at_nanos));
    let mut has_new_build = false;
    for naming in news {
        has_new_build |= add(record, naming, floor);
    }
    if has_new_build {
        record.witness_ids.clear();
    }
    record.witness_ids.extend(heard.iter().map(ToString::to_string));
    record.witness_ids.sort();
    record.witness_ids.dedup();
}

/// Gives a new naming its order. Returns whether it is the newest build.
fn add(record: &mut NameRecord, mut naming: Naming, floor: u64) -> bool {
    let last = last_order(record);
    record.namings.retain(|known| known.node_id != naming.node_id);
    if !naming.is_late || record.witness_ids.contains(&naming.node_id) {
        naming.order = naming.tagged_at_nanos.max(last.max(floor).saturating_add(1));
    } else if let Some(newest) = newest_build(record).filter(|newest| !newest.is_late) {
        naming.is_passed_over = !naming.image_id.is_empty() && naming.image_id != newest.image_id;
    } else {
        naming.order = naming.tagged_at_nanos;
    }
    let is_newest_build = naming.order > last && !naming.image_id.is_empty();
    if is_newest_build {
        record.namings.iter_mut().for_each(|known| known.is_passed_over = false);
    }
    record.namings.push(naming);
    is_newest_build
}

fn is_same(known: &Naming, reported: &Naming) -> bool {
    let is_same_image = known.image_id == reported.image_id
        || known.image_id.is_empty()
        || reported.image_id.is_empty();
    known.node_id == reported.node_id
        && known.tagged_at_nanos == reported.tagged_at_nanos
        && is_same_image
}

/// Forgets the nodes that are no longer managers. Their builds keep the name while the swarm has copies of them.
fn drop_departed(record: &mut NameRecord, tables: &Tables, holdings: &Holdings) {
    let is_manager = |id: &str| tables.get::<Node>(id).is_some_and(|it| is_reporting_manager(it));
    record.witness_ids.retain(|id| is_manager(id));
    record.namings.retain(|naming| {
        let mut copies = holdings.on_live_nodes(tables, &naming.image_id);
        is_manager(&naming.node_id) || copies.any(|(_, image)| image.is_fetched)
    });
}

fn heard_managers<'a>(tables: &Tables, holdings: &'a Holdings) -> BTreeSet<&'a NodeId> {
    let ids = holdings.nodes().map(|(node_id, _)| node_id);
    ids.filter(|id| live_node(tables, id).is_some_and(is_reporting_manager)).collect()
}

fn tags(image: &StoredImage) -> impl Iterator<Item = &Name> {
    image.names.iter().filter(|name| !name.reference.contains('@'))
}

fn last_order(record: &NameRecord) -> u64 {
    record.namings.iter().map(|naming| naming.order).max().unwrap_or(0)
}

fn order_in(service: &Service, name: &str) -> Option<u64> {
    named_images(service).iter().find(|named| named.name == name).map(|it| it.named_at_nanos)
}

/// The order of the newest build or digest that a service has had under a name.
fn order_in_services(tables: &Tables, name: &str) -> u64 {
    let services = tables.services_with_newest_image(name);
    services.filter_map(|service| order_in(service, name)).max().unwrap_or(0)
}

/// For each name, the greatest order that a service remembers. That may be one of a record that is gone.
fn orders_in_services(tables: &Tables) -> BTreeMap<String, u64> {
    let mut orders = BTreeMap::new();
    for service in tables.iter::<Service>() {
        for named in named_images(service).iter() {
            let order = orders.entry(named.name.clone()).or_insert(0);
            *order = named.named_at_nanos.max(*order);
        }
    }
    orders
}

fn stored(tables: &Tables, name: &str) -> Option<NameRecord> {
    NameRecord::decode(RECORDS.get(tables, &key(name))?).ok()
}

/// The store ignores the case of a resource's name, and tags don't.
fn key(name: &str) -> String {
    Digest::of(name.as_bytes()).hex().to_owned()
}

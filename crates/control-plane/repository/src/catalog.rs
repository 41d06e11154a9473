//! What the leader knows of the backups in the repository, also of those of other swarms. Each slot has a resource.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use prost::Message as _;
use swarm_proto::copies::{self, Manifest};
use swarm_proto::repository::{Backup, Catalog, Shelf};
use swarm_proto::v1::{Resource, Service};
use swarm_slot_copies::leader::{mounted_names, replicas};
use swarm_slot_copies::shrinkage::{self, Doubt};
use swarm_store::{Object as _, ResourceKind, Tables, Write};

use crate::record::swarm_id;
use crate::retention::DAY_MS;

const KIND: ResourceKind = ResourceKind {
    name: "swarm-repository-catalog",
    type_name: "swarm.repository.v1.Catalog",
    description: "the backups of a slot in the repository",
};
/// Each backup rewrites its slot's resource, which this keeps near 200 KB. Older ones return when newer ones have gone.
const BACKUPS_MAX: usize = 1000;

/// The backups of all slots, each slot's newest first.
#[derive(Debug, Default)]
pub(crate) struct Catalogs(pub(crate) BTreeMap<String, Vec<Backup>>);

impl Catalogs {
    pub(crate) fn read(tables: &Tables) -> Self {
        let all = KIND.all(tables).into_iter().flat_map(Catalog::decode);
        Self(all.map(|it| (it.slot, it.backups)).collect())
    }

    pub(crate) fn find(&self, id: &str) -> Option<&Backup> {
        self.0.values().flatten().find(|it| it.id == id)
    }

    /// The backups that stand in for one another, the newest first: those of a slot, or of all replicas of a service.
    pub(crate) fn series(&self, tables: &Tables) -> impl Iterator<Item = Vec<&Backup>> + use<'_> {
        let mut all = BTreeMap::<String, Vec<&Backup>>::new();
        for (slot, backups) in &self.0 {
            let service = replicas::service_of(tables, slot);
            let series = all.entry(service.map_or(&**slot, |it| it.name()).to_owned()).or_default();
            series.extend(backups);
            if service.is_some() {
                series.sort_by_key(|it| Reverse(made_ms(it)));
            }
        }
        all.into_values()
    }

    /// The backups that were taken from the other replicas of a slot's service.
    fn of_other_replicas<'a>(&'a self, tables: &Tables, slot: &str) -> Vec<&'a Backup> {
        let Some(service) = replicas::service_of(tables, slot) else { return Vec::new() };
        let prefix = format!("{}.", service.name().to_lowercase());
        let others =
            self.0.iter().filter(|(other, _)| other.starts_with(&prefix) && *other != slot);
        others.flat_map(|(_, backups)| backups).collect()
    }

    /// Adds the backups that are new. Each is judged only now, since the retention may remove the one before it.
    pub(crate) fn add(&mut self, tables: &Tables, mut backups: Vec<Backup>, now_ms: i64) {
        // A backup from the future was taken under a wrong clock, and must not stay the newest.
        let is_ahead = |it: &Backup| manifest(it).taken_ms > now_ms + DAY_MS;
        backups.sort_by_key(|it| (!is_ahead(it), manifest(it).taken_ms));
        for backup in backups {
            let new = manifest(&backup);
            let known = self.0.get(&new.slot).map_or(&[][..], Vec::as_slice);
            if known.iter().any(|it| it.id == backup.id) {
                continue;
            }
            let is_newer = |it: &&Backup| manifest(it).taken_ms > new.taken_ms && !is_ahead(it);
            let index = known.iter().take_while(is_newer).count();
            let is_usual = |it: &&Backup| {
                manifest(it).swarm_id == new.swarm_id && doubt(tables, it).is_empty()
            };
            let others = self.of_other_replicas(tables, &new.slot).into_iter();
            let others = others.filter(|it| !is_newer(it) && is_usual(it));
            let usual =
                others.chain(known[index..].iter().find(is_usual)).max_by_key(|it| made_ms(it));
            let doubt =
                shrinkage::judge(&new.volumes, usual.map_or(&[], |it| &manifest(it).volumes));
            // A service gets its first backup before it has any data, and `recover` must not choose that one.
            let is_empty = !new.volumes.is_empty() && shrinkage::total(&new.volumes).bytes == 0;
            let doubt = doubt.or(is_empty.then_some(Doubt::Empty));
            let doubt = doubt.map_or_default(|it| it.to_string());
            let known = self.0.entry(new.slot.clone()).or_default();
            known.insert(index, Backup { noted_ms: now_ms, doubt, ..backup });
            known.truncate(BACKUPS_MAX);
        }
    }

    /// Drops the backups that a complete listing lacks, unless they were made after it had begun.
    pub(crate) fn keep_only(&mut self, listed: &[Backup], begun_ms: i64) {
        let ids: BTreeSet<_> = listed.iter().map(|it| &it.id).collect();
        for known in self.0.values_mut() {
            known.retain(|it| ids.contains(&it.id) || it.noted_ms > begun_ms);
        }
    }

    /// The writes that store what has changed.
    pub(crate) fn put(mut self, tables: &Tables) -> Vec<Write> {
        self.0.retain(|_, backups| !backups.is_empty());
        let old = Self::read(tables).0;
        let gone = old.keys().filter(|slot| !self.0.contains_key(*slot));
        let mut writes: Vec<_> = gone.map(|slot| Write::DeleteResource(KIND.id(slot))).collect();
        let changed = self.0.into_iter().filter(|(slot, backups)| old.get(slot) != Some(backups));
        let changed = changed.map(|(slot, backups)| (slot.clone(), Catalog { slot, backups }));
        writes.extend(KIND.put_all(tables, &changed.collect()));
        writes
    }
}

pub(crate) fn manifest(backup: &Backup) -> &Manifest {
    static BLANK: LazyLock<Manifest> = LazyLock::new(Manifest::default);
    backup.manifest.as_ref().unwrap_or(&BLANK)
}

/// No backup was made after the leader had learnt of it, whatever its node's clock has said.
fn made_ms(backup: &Backup) -> i64 {
    manifest(backup).taken_ms.min(backup.noted_ms)
}

/// Why a backup may be worthless, unless its service accepts that size; empty if it is good.
pub(crate) fn doubt<'a>(tables: &Tables, backup: &'a Backup) -> &'a str {
    let Manifest { slot, volumes, .. } = manifest(backup);
    let service = service_of(tables, slot);
    let is_accepted = shrinkage::is_accepted(volumes, service.and_then(|it| it.annotations()));
    if is_accepted { "" } else { &backup.doubt }
}

/// A backup as clients get it.
pub(crate) fn shown(tables: &Tables, backup: &Backup) -> Backup {
    Backup { doubt: doubt(tables, backup).to_owned(), ..backup.clone() }
}

/// Finds the backups that slots can use.
pub struct UsableBackups<'a> {
    tables: &'a Tables,
    /// The backups of the slots whose services are gone, by the names of their volumes.
    orphans: BTreeMap<BTreeSet<String>, Vec<Backup>>,
}

impl<'a> UsableBackups<'a> {
    /// Reads the catalogs of the slots that have no service.
    pub fn new(tables: &'a Tables) -> Self {
        let prefix = KIND.id("");
        let slots = tables.by_id_prefix::<Resource>(&prefix).map(|it| &it.id[prefix.len()..]);
        let mut orphans = BTreeMap::<_, Vec<_>>::new();
        for slot in slots.filter(|slot| service_of(tables, slot).is_none()) {
            for backup in of_slot(tables, slot) {
                let names = manifest(&backup).volumes.iter().map(|volume| volume.name.clone());
                orphans.entry(names.collect()).or_default().push(backup);
            }
        }
        orphans.remove(&BTreeSet::new());
        Self { tables, orphans }
    }

    /// A slot's own backups, the newest first. Then come those of its service's other replicas, and those of removed
    /// services with exactly its volumes, since a service may have been renamed.
    pub fn of(&self, slot: &str) -> Vec<copies::Copy> {
        let tables = self.tables;
        let mut all = Vec::from_iter(of_slot(tables, slot).iter().map(|it| as_copy(tables, it)));
        let borrowed = |backup: &Backup| copies::Copy {
            replica_slot: manifest(backup).slot.clone(),
            ..as_copy(tables, backup)
        };
        if let Some(service) = replicas::service_of(tables, slot) {
            for backup in Catalogs::read(tables).of_other_replicas(tables, slot) {
                let mut copy = borrowed(backup);
                replicas::rename_volumes(service, slot, &mut copy.volumes);
                all.push(copy);
            }
        }
        let inherited = self.orphans.get(&mounted_names(tables, slot));
        all.extend(inherited.into_iter().flatten().map(borrowed));
        all
    }
}

fn of_slot(tables: &Tables, slot: &str) -> Vec<Backup> {
    let catalog = KIND.get(tables, slot).and_then(|bytes| Catalog::decode(bytes).ok());
    catalog.unwrap_or_default().backups
}

fn service_of<'a>(tables: &'a Tables, slot: &str) -> Option<&'a Service> {
    let (name, _) = slot.rsplit_once('.')?;
    tables.by_name::<Service>(name).map(|service| &**service)
}

fn as_copy(tables: &Tables, backup: &Backup) -> copies::Copy {
    let manifest = manifest(backup);
    let other = Some(&manifest.swarm_id).filter(|id| *id != swarm_id(tables));
    copies::Copy {
        id: backup.id.clone(),
        kind: copies::copy::Kind::Backup.into(),
        time_ms: manifest.taken_ms,
        volumes: manifest.volumes.clone(),
        other_swarm_id: other.cloned().unwrap_or_default(),
        doubt: doubt(tables, backup).to_owned(),
        ..copies::Copy::default()
    }
}

/// This swarm's shelves come first.
pub(crate) fn shelves(tables: &Tables) -> Vec<Shelf> {
    let mut shelves = BTreeMap::new();
    for backup in Catalogs::read(tables).0.values().flatten() {
        let Manifest { swarm_id: id, slot, .. } = manifest(backup);
        let key = (Reverse(id == swarm_id(tables)), id.clone(), slot.clone());
        let shelf = shelves.entry(key).or_insert_with(|| Shelf {
            swarm_id: id.clone(),
            slot: slot.clone(),
            count: 0,
            newest: Some(shown(tables, backup)),
        });
        shelf.count += 1;
    }
    shelves.into_values().collect()
}

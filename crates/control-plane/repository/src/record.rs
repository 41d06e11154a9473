//! Keeps the settings and the runs in the store, and says what clients may know of them.

use prost::Message as _;
use swarm_proto::reports::ObservedRepository;
use swarm_proto::repository::{Overview, Record};
use swarm_store::{Object as _, ResourceKind, Tables, Write};

use crate::{access, catalog, coverage, requests};

const KIND: ResourceKind = ResourceKind {
    name: "swarm-repository",
    type_name: "swarm.repository.v1.Record",
    description: "the repository of backups",
};
const KEY: &str = "record";

/// The record, which may be blank.
pub(crate) fn read(tables: &Tables) -> Record {
    KIND.get(tables, KEY).and_then(|bytes| Record::decode(bytes).ok()).unwrap_or_default()
}

/// The writes that store the record, if it has changed.
pub(crate) fn put(tables: &Tables, record: Record) -> Vec<Write> {
    if record == read(tables) {
        return Vec::new();
    }
    KIND.put_all(tables, &[(KEY.to_owned(), record)].into())
}

/// Whether anybody has ever tried to set a repository.
pub fn is_in_use(tables: &Tables) -> bool {
    KIND.get(tables, KEY).is_some()
}

/// Whether the swarm was restored, and must neither write to its repository nor run its schedules.
pub fn is_held(tables: &Tables) -> bool {
    restore_count(tables) > 0 && holds(tables, &read(tables))
}

pub(crate) fn holds(tables: &Tables, record: &Record) -> bool {
    record.settings.is_some() && record.live_restore_count < restore_count(tables)
}

pub(crate) fn restore_count(tables: &Tables) -> u64 {
    tables.cluster().map_or(0, |cluster| cluster.restore_count)
}

pub(crate) fn swarm_id(tables: &Tables) -> &str {
    tables.cluster().map_or("", |cluster| &cluster.id)
}

/// Whether the swarm has a repository.
pub fn is_set(tables: &Tables) -> bool {
    read(tables).settings.is_some()
}

/// What `swarm status` needs; `None` without a repository.
pub fn observe(tables: &Tables) -> Option<ObservedRepository> {
    let record = read(tables);
    let is_held = holds(tables, &record);
    let is_directory = access::is_directory(&record.settings?.url);
    let upkeep = record.upkeep.unwrap_or_default();
    // A manager that was given back to dockerd, or that a stock leader has admitted, has passed no check.
    let upkeep_error = match requests::check_level(tables, "rely on the backups") {
        Err(refusal) if upkeep.error.is_empty() => refusal.to_string(),
        _ => upkeep.error,
    };
    Some(ObservedRepository { is_held, damage: upkeep.damage, upkeep_error, is_directory })
}

/// The settings, and what the repository holds.
pub fn overview(tables: &Tables) -> Overview {
    let record = read(tables);
    let swarm_id = swarm_id(tables).to_owned();
    if record.settings.is_none() {
        return Overview { swarm_id, ..Overview::default() };
    }
    Overview {
        is_held: holds(tables, &record),
        is_listing: record.listed_restore_count < restore_count(tables),
        settings: record.settings,
        upkeep: record.upkeep,
        shelves: catalog::shelves(tables),
        service_names: coverage::covered(tables)
            .iter()
            .map(|it| it.service.name().to_owned())
            .collect(),
        swarm_id,
    }
}

//! Objects for the unit tests.

use swarm_proto::copies::{Copy, SlotCopies, copy::Kind};
use swarm_proto::v1::VolumeSize;

/// Two hours after the time of all copies.
pub(super) const NOW_MS: i64 = 7_260_000;

pub(super) fn volume(name: &str) -> VolumeSize {
    VolumeSize { name: name.to_owned(), files: 3, bytes: 2048, ..VolumeSize::default() }
}

/// A copy of the volume `data`.
pub(super) fn copy(id: &str, kind: Kind) -> Copy {
    Copy {
        id: id.to_owned(),
        kind: kind.into(),
        hostname: if kind == Kind::Backup { "" } else { "node1" }.to_owned(),
        time_ms: 60_000,
        volumes: vec![volume("data")],
        ..Copy::default()
    }
}

pub(super) fn slot(name: &str, copies: impl Into<Vec<Copy>>) -> SlotCopies {
    SlotCopies {
        slot: name.to_owned(),
        service_id: "id".to_owned(),
        mounted_names: vec!["data".to_owned()],
        copies: copies.into(),
        ..SlotCopies::default()
    }
}

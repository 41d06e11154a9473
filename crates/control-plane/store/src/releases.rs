//! Reads and writes the records of releases. `swarm_orchestrator::release` carries releases out.
//!
//! A release has two resources under one key. Its progress changes often, and its content is large and never changes.

use prost::Message;
use swarm_proto::releases::{Content, Release, release};
use swarm_proto::v1::Resource;

use crate::{Change, ResourceKind, Tables, Write};

const RELEASES: ResourceKind = ResourceKind {
    name: "swarm-release",
    type_name: "swarm.releases.v1.Release",
    description: "the progress and outcome of a stack's release",
};
const CONTENTS: ResourceKind = ResourceKind {
    name: "swarm-release-content",
    type_name: "swarm.releases.v1.Content",
    description: "the specifications of a stack's release",
};

/// The keys sort by number.
fn key(stack: &str, number: u64) -> String {
    format!("{stack}/{number:012}")
}

fn with_prefix<T: Message + Default>(tables: &Tables, prefix: &str) -> Vec<T> {
    let resources = tables.by_id_prefix::<Resource>(prefix);
    resources.filter_map(|it| T::decode(&*it.payload.as_ref()?.value).ok()).collect()
}

/// The releases of all stacks.
pub fn all(tables: &Tables) -> Vec<Release> {
    with_prefix(tables, &RELEASES.id(""))
}

/// The releases of a stack, the oldest first.
pub fn of_stack(tables: &Tables, stack: &str) -> Vec<Release> {
    with_prefix(tables, &RELEASES.id(&format!("{stack}/")))
}

/// The newest release of a stack.
pub fn latest(tables: &Tables, stack: &str) -> Option<Release> {
    let prefix = RELEASES.id(&format!("{stack}/"));
    let resource = tables.by_id_prefix::<Resource>(&prefix).last()?;
    Release::decode(&*resource.payload.as_ref()?.value).ok()
}

/// One release.
pub fn get(tables: &Tables, stack: &str, number: u64) -> Option<Release> {
    Release::decode(RELEASES.get(tables, &key(stack, number))?).ok()
}

/// The content of one release.
pub fn content(tables: &Tables, stack: &str, number: u64) -> Option<Content> {
    Content::decode(CONTENTS.get(tables, &key(stack, number))?).ok()
}

/// The writes that store a release's progress.
pub fn put(tables: &Tables, release: &Release) -> Vec<Write> {
    RELEASES.put_all(tables, &[(key(&release.stack, release.number), release.clone())].into())
}

/// The writes that store a release's content.
pub fn put_content(tables: &Tables, content: &Content) -> Vec<Write> {
    CONTENTS.put_all(tables, &[(key(&content.stack, content.number), content.clone())].into())
}

/// The writes that forget a release.
pub fn delete(release: &Release) -> [Write; 2] {
    let key = key(&release.stack, release.number);
    [Write::DeleteResource(RELEASES.id(&key)), Write::DeleteResource(CONTENTS.id(&key))]
}

/// Whether a change adds a release, records its progress, or forgets it.
pub fn is_changed_by(change: &Change) -> bool {
    let Change::Resource(delta) = change else { return false };
    delta.old.iter().chain(&delta.new).any(|resource| resource.kind == RELEASES.name)
}

/// The release that a change has added or advanced.
pub fn stored_by(change: &Change) -> Option<Release> {
    let Change::Resource(delta) = change else { return None };
    let resource = delta.new.as_ref().filter(|resource| resource.kind == RELEASES.name)?;
    Release::decode(&*resource.payload.as_ref()?.value).ok()
}

/// Whether a change ends a release, or forgets one.
pub fn ends_or_forgets(change: &Change) -> bool {
    is_changed_by(change)
        && stored_by(change).is_none_or(|it| it.state() != release::State::Running)
}

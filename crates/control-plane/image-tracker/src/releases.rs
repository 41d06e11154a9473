//! The images of each stack's last releases, which a rollback needs.

use std::collections::BTreeMap;

use swarm_orchestrator::release::history::last_versions;
use swarm_proto::releases::release::State;
use swarm_proto::releases::{Content, Release};
use swarm_proto::v1::{ImageRequest, Service};
use swarm_store::{Tables, releases};
use swarm_task_rules::image::image_request;

/// So many of a stack's last releases count, whatever their outcome. Its [`last_versions`] count too.
const RELEASES_KEPT: usize = 3;

/// The releases that count, by their stacks, numbers and IDs. A release's content is large and never changes, so it is
/// read once.
#[derive(Debug, Default)]
pub(crate) struct ReleasedImages(BTreeMap<(String, u64, String), Released>);

#[derive(Debug, Default)]
struct Released {
    is_running: bool,
    service_names: Vec<String>,
    images: Vec<ImageRequest>,
}

impl ReleasedImages {
    pub(crate) fn update(&mut self, tables: &Tables) {
        let mut known = std::mem::take(&mut self.0);
        for history in releases::all(tables).chunk_by(|one, other| one.stack == other.stack) {
            let last = history.iter().rev().take(RELEASES_KEPT);
            for release in last.chain(last_versions(history)) {
                let key = (release.stack.clone(), release.number, release.id.clone());
                if self.0.contains_key(&key) {
                    continue;
                }
                let Some(released) = known.remove(&key).or_else(|| read(tables, release)) else {
                    continue;
                };
                let is_running = release.state() == State::Running;
                self.0.insert(key, Released { is_running, ..released });
            }
        }
    }

    /// The images of the releases that are under way. Their services may not have them yet.
    pub(crate) fn running(&self) -> impl Iterator<Item = &ImageRequest> {
        self.0.values().filter(|it| it.is_running).flat_map(|it| &it.images)
    }

    /// The images of all releases that count. Those of a stack that has been removed don't.
    pub(crate) fn all<'a>(&'a self, tables: &'a Tables) -> impl Iterator<Item = &'a ImageRequest> {
        let exists = |name: &String| tables.by_name::<Service>(name).is_some();
        let present = self.0.values().filter(move |it| it.service_names.iter().any(exists));
        present.flat_map(|it| &it.images)
    }
}

fn read(tables: &Tables, release: &Release) -> Option<Released> {
    let Content { services, .. } = releases::content(tables, &release.stack, release.number)?;
    let mut released = Released::default();
    for spec in services.into_iter().filter_map(|service| service.spec) {
        released.images.extend(spec.task.as_ref().and_then(|task| image_request(task)));
        released.service_names.extend(spec.annotations.map(|annotations| annotations.name));
    }
    Some(released)
}

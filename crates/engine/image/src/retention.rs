//! Which builds are surplus under the setting `keep-builds`: all but the newest of each repository.
//!
//! A build is an image that was neither pulled nor fetched. Builds without a tag count as one more repository.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use swarm_docker_values::digest::Digest;
use swarm_docker_values::timestamp;

use super::index::Record;
use super::store::{ImageStore, StoreState};

/// A build under one of its tags, or without any. The fields are in the order of the sort.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Build<'a> {
    repository: &'a str,
    tagged_at_nanos: u64,
    id: &'a Digest,
}

impl ImageStore {
    /// Sets how many builds of each repository are not surplus; `None` for all.
    pub fn keep_builds(&self, count: Option<NonZeroUsize>) {
        self.state_mut().builds_kept = count;
        self.note_change();
    }

    /// The size of the layers of all images that were fetched for a swarm.
    pub fn fetched_bytes(&self) -> u64 {
        let state = self.state();
        let fetched = state
            .images
            .values()
            .filter(|image| state.record(&image.id).is_some_and(|it| it.is_fetched));
        let layers: BTreeSet<Digest> = fetched.flat_map(|image| image.chain_ids()).collect();
        layers
            .iter()
            .filter_map(|layer| state.layers.get(layer))
            .map(|layer| layer.size_bytes)
            .sum()
    }

    /// The count that [`keep_builds`](Self::keep_builds) has set.
    pub fn builds_kept(&self) -> Option<NonZeroUsize> {
        self.state().builds_kept
    }
}

impl Record {
    pub(crate) fn is_build(&self) -> bool {
        !self.is_fetched && !self.is_removed && self.origins.is_empty()
    }
}

impl StoreState {
    pub(crate) fn surplus_builds(&self) -> BTreeSet<&Digest> {
        self.builds_kept.map_or_default(|count| surplus(self.builds(), count))
    }

    fn builds(&self) -> Vec<Build<'_>> {
        let mut untagged: BTreeMap<_, _> = self.images.iter().collect();
        let mut builds = Vec::new();
        for (name, id) in self.index.references().filter(|(name, _)| !name.contains('@')) {
            let repository =
                name.rsplit_once(':').map_or(name.as_str(), |(repository, _)| repository);
            builds.push(Build { repository, tagged_at_nanos: self.index.named_at_nanos(name), id });
            untagged.remove(id);
        }
        for (id, image) in untagged {
            let last_tagged = self.record(id).and_then(|record| record.last_tagged.as_deref());
            let time = last_tagged.or(image.file.created.as_deref()).and_then(timestamp::parse);
            builds.push(Build { repository: "", tagged_at_nanos: time.unwrap_or(0), id });
        }
        builds.retain(|build| self.record(build.id).is_some_and(Record::is_build));
        builds
    }
}

/// The images that are not among the newest `count` in any of their repositories.
fn surplus(mut builds: Vec<Build<'_>>, count: NonZeroUsize) -> BTreeSet<&Digest> {
    builds.sort();
    let mut surplus: BTreeSet<_> = builds.iter().map(|build| build.id).collect();
    for repository in builds.chunk_by(|one, other| one.repository == other.repository) {
        let mut seen = BTreeSet::new();
        for build in repository.iter().rev().filter(|build| seen.insert(build.id)).take(count.get())
        {
            surplus.remove(build.id);
        }
    }
    surplus
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_stays_if_it_is_among_the_newest_of_any_repository() {
        let ids: Vec<_> = (0..4).map(|number| Digest::of(&[number])).collect();
        let tags = [("shop", 0), ("base", 0), ("shop", 1), ("shop", 2), ("shop", 3), ("shop", 3)];
        let builds = tags.into_iter().zip(0..).map(|((repository, image), tagged_at_nanos)| {
            Build { repository, tagged_at_nanos, id: &ids[image] }
        });
        let two = NonZeroUsize::new(2).expect("not zero");
        assert_eq!(surplus(builds.collect(), two), BTreeSet::from([&ids[1]]));
    }
}

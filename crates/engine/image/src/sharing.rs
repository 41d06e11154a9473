//! What the store records for a swarm: which images the node has fetched, which it must keep, and who may have them.

use std::collections::{BTreeMap, BTreeSet};

use swarm_base::error::Result;
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use swarm_docker_values::timestamp;

use super::index::Record;
use super::store::ImageStore;

/// Tokens of registries expire, so a service may get many in its life. The latest ones are enough.
const GRANTS_MAX: usize = 16;

/// An image as the leader of a swarm learns of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// The image's ID.
    pub id: Digest,
    /// Its names, in the form of `Reference::key`.
    pub names: Vec<String>,
    /// Whether the node got it for its swarm, and no user has asked for it here.
    pub is_fetched: bool,
    /// Whether the swarm counts on this copy.
    pub is_kept: bool,
    /// Whether it was neither pulled nor fetched.
    pub is_build: bool,
    /// Whether it is a build that [`ImageStore::keep_builds`] does not keep.
    pub is_surplus: bool,
    /// See [`ImageStore::note_grant`].
    pub grants: Vec<String>,
    /// The architecture that its config names.
    pub architecture: String,
    /// When it last got a name, since 1970; 0 if it never did.
    pub tagged_at_nanos: u64,
}

impl ImageStore {
    /// The same store, for fetching a swarm's images. What is added through it counts as *fetched* until a user pulls,
    /// loads, builds or tags it.
    #[must_use]
    pub fn for_swarm(mut self) -> Self {
        self.is_for_swarm = true;
        self
    }

    /// All images.
    pub fn inventory(&self) -> Vec<Listed> {
        let state = self.state();
        let mut names: BTreeMap<&Digest, Vec<String>> = BTreeMap::new();
        for (name, image) in state.index.references() {
            names.entry(image).or_default().push(name.clone());
        }
        let present = state.index.images.iter().filter(|(id, _)| state.images.contains_key(id));
        let surplus = state.surplus_builds();
        let listed = |(id, record): (&Digest, &Record)| Listed {
            id: id.clone(),
            names: names.remove(id).unwrap_or_default(),
            is_fetched: record.is_fetched,
            is_kept: record.is_kept,
            is_build: record.is_build(),
            is_surplus: surplus.contains(id),
            grants: record.grants.clone(),
            architecture: state.images[id].file.architecture.clone(),
            tagged_at_nanos: record.last_tagged.as_deref().and_then(timestamp::parse).unwrap_or(0),
        };
        present.map(listed).collect()
    }

    /// When the image that has this name got it, since 1970; 0 if that is not known. Other names don't change it.
    pub fn named_at_nanos(&self, name: &str) -> u64 {
        Reference::parse(name).map_or(0, |name| self.state().index.named_at_nanos(&name.key()))
    }

    /// The IDs of the fetched images.
    pub fn fetched(&self) -> BTreeSet<Digest> {
        let state = self.state();
        let fetched = state.index.images.iter().filter(|(_, record)| record.is_fetched);
        fetched.map(|(id, _)| id.clone()).collect()
    }

    /// Makes these the images that a prune leaves alone, and that only a forced removal deletes.
    pub fn keep(&self, kept: &BTreeSet<Digest>) -> Result<()> {
        let mut state = self.state_mut();
        let is_right = |(id, record): (&Digest, &Record)| record.is_kept == kept.contains(id);
        if state.index.images.iter().all(is_right) {
            return Ok(());
        }
        self.update(&mut state, |index| {
            index.images.iter_mut().for_each(|(id, record)| record.is_kept = kept.contains(id));
        })
    }

    /// Records that credentials with this fingerprint were good enough to get the image. The empty fingerprint stands
    /// for no credentials. If the write fails, other nodes ask the registry instead of this one.
    pub fn note_grant(&self, image: &Digest, grant: &str) {
        let mut state = self.state_mut();
        let is_new = |record: &Record| !record.grants.iter().any(|it| it == grant || it.is_empty());
        if !state.record(image).is_some_and(is_new) {
            return;
        }
        let noted = self.update(&mut state, |index| {
            if let Some(record) = index.images.get_mut(image) {
                record.grants.insert(0, grant.to_owned());
                record.grants.truncate(GRANTS_MAX);
            }
        });
        if let Err(error) = noted {
            tracing::debug!(%image, %error, "credentials of an image not noted");
        }
    }
}

//! `docker rmi` and `docker image prune`.
//!
//! Mirrors moby's image_delete. Removing a name only untags the image, unless it is the last one. A running container
//! is a conflict that force does not override; stopped containers and several names are conflicts that it does.

use std::io::ErrorKind;

use bollard_stubs::models::{ImageDeleteResponseItem, ImagePruneResponse};
use swarm_base::error::{Error, Result, io};
use swarm_docker_values::digest::Digest;
use swarm_docker_values::filter::{Filters, boolean, check_keys};
use swarm_docker_values::filter_keys as filters;
use swarm_docker_values::reference::Reference;

use super::config::Image;
use super::list::Selection;
use super::state_guard::StateGuard;
use super::store::{ImageStore, StoreState};

/// A container that was created from an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageUser {
    /// The container's ID.
    pub container: String,
    /// Whether it is running.
    pub running: bool,
}

/// Returns the containers that use an image, given its ID. Called without holding any lock of the store.
pub type ImageUsers<'a> = &'a dyn Fn(&Digest) -> Vec<ImageUser>;

/// Options of a removal.
#[derive(Debug, Clone, Copy, Default)]
pub struct RemoveOptions {
    /// Remove it in spite of several names or stopped containers.
    pub force: bool,
    /// Keep untagged parents. Parents are never removed here, so this has no effect.
    pub no_prune: bool,
}

/// The records of a removal, in order.
type Records = Vec<ImageDeleteResponseItem>;

impl ImageStore {
    /// Removes a name, and the image with its last name.
    pub fn remove(
        &self,
        name: &str,
        options: RemoveOptions,
        users: ImageUsers<'_>,
    ) -> Result<Records> {
        // `users` takes locks of its own, so call it while the store is not locked.
        let users = users(&self.resolve(name)?.id);
        let mut state = self.state_mut();
        let image = state.resolve(name)?;
        let mut records = Records::new();
        if is_id_prefix(&image.id, name) {
            let names = state.index.names(&image.id);
            let allowed = Conflicts { names: !is_single(&names), soft: !options.force };
            refuse_conflict(&image, &names, &users, allowed)?;
            if !options.force && is_kept(&state, &image) {
                return Err(Error::conflict(format!(
                    "conflict: unable to delete {} (must be forced) - image is being used by a service, and is in no registry",
                    image.id.short()
                )));
            }
            self.delete(&image, &names, &users, &mut state, &mut records)?;
            drop(state);
            self.publish_removed(&image, &records);
            return Ok(records);
        }
        let removed = names_to_remove(name, &image, options, &users, &state)?;
        let stays = |name: &Reference| removed.iter().all(|removed| removed.key() != name.key());
        let is_last = !state.index.names(&image.id).iter().any(stays);
        // The image is removed with its last name. If it is in use, only the name is removed, without an error.
        let is_needed = !users.is_empty() || is_kept(&state, &image);
        let is_used = users.iter().any(|user| user.running) || (!options.force && is_needed);
        if is_last && !is_used {
            self.delete(&image, &removed, &users, &mut state, &mut records)?;
        } else {
            self.update(&mut state, |index| {
                removed.iter().for_each(|name| drop(index.unset(name)))
            })?;
            records.extend(removed.iter().map(untagged));
        }
        drop(state);
        self.publish_removed(&image, &records);
        Ok(records)
    }

    /// Deletes removed images that were kept for containers, once those containers are gone.
    pub fn drop_removed(&self, users: ImageUsers<'_>) -> Result<()> {
        let removed: Vec<_> = self.state().removed.values().cloned().collect();
        for image in removed.iter().filter(|image| users(&image.id).is_empty()) {
            let mut state = self.state_mut();
            if state.removed.contains_key(&image.id) {
                self.delete(image, &[], &[], &mut state, &mut Records::new())?;
            }
        }
        Ok(())
    }

    /// Removes a fetched image or a surplus build, unless a container needs it; returns whether it did. The caller knows
    /// whether the swarm can do without it.
    pub fn remove_expendable(&self, id: &Digest, users: ImageUsers<'_>) -> Result<bool> {
        if !users(id).is_empty() {
            return Ok(false);
        }
        let mut state = self.state_mut();
        let is_spare = state
            .record(id)
            .is_some_and(|record| record.is_fetched || state.surplus_builds().contains(id));
        let Some(image) = state.images.get(id).filter(|_| is_spare).cloned() else {
            return Ok(false);
        };
        let mut records = Records::new();
        let names = state.index.names(id);
        self.delete(&image, &names, &[], &mut state, &mut records)?;
        drop(state);
        self.publish_removed(&image, &records);
        Ok(true)
    }

    fn publish_removed(&self, image: &Image, records: &[ImageDeleteResponseItem]) {
        for record in records {
            if record.untagged.is_some() {
                self.publish("untag", image, image.id.as_str());
            } else if record.deleted.as_deref() == Some(image.id.as_str()) {
                self.publish("delete", image, image.id.as_str());
            }
        }
    }

    /// Removes images that no container uses: those without a tag, or with `dangling=false` all of them.
    pub fn prune(&self, filters: &Filters, users: ImageUsers<'_>) -> Result<ImagePruneResponse> {
        check_keys(filters, &filters::IMAGE_PRUNE)?;
        let only_dangling = boolean(filters, "dangling")?.unwrap_or(true);
        let selection = Selection::of(filters)?;

        let images: Vec<_> = self.state().images.values().cloned().collect();
        let mut records = Records::new();
        let mut reclaimed = 0;
        for image in images.into_iter().filter(|image| selection.admits(image)) {
            let is_dangling = |state: &StoreState| {
                state.index.names(&image.id).iter().all(|name| name.tag().is_none())
            };
            if (only_dangling && !is_dangling(&self.state())) || !users(&image.id).is_empty() {
                continue;
            }

            // `users` must be called without the lock, so the image may have been tagged or removed in the meantime.
            let mut state = self.state_mut();
            let is_unused = state.images.contains_key(&image.id) && !is_kept(&state, &image);
            if (!only_dangling || is_dangling(&state)) && is_unused {
                let names = state.index.names(&image.id);
                let before = records.len();
                reclaimed += self.delete(&image, &names, &[], &mut state, &mut records)?;
                drop(state);
                self.publish_removed(&image, &records[before..]);
            }
        }

        self.publish_pruned(reclaimed);
        Ok(ImagePruneResponse {
            images_deleted: Some(records).filter(|records| !records.is_empty()),
            space_reclaimed: Some(i64::try_from(reclaimed).unwrap_or(i64::MAX)),
        })
    }

    /// Removes an image with `names` (all its names), its config and the layers that nothing else needs; returns the
    /// bytes freed. If it has users, its layers stay.
    fn delete(
        &self,
        image: &Image,
        names: &[Reference],
        users: &[ImageUser],
        state: &mut StateGuard<'_>,
        records: &mut Records,
    ) -> Result<u64> {
        if !users.is_empty() {
            self.update(state, |index| index.remove(&image.id))?;
            if let Some(image) = state.images.remove(&image.id) {
                state.removed.insert(image.id.clone(), image);
            }
            records.extend(names.iter().map(untagged));
            records.push(deleted(&image.id));
            return Ok(0);
        }
        // Remove the config first: every start forgets images without one, so the index need not be written before.
        match std::fs::remove_file(self.blob(&image.id)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(io("remove image config")(error));
            }
            _ => {}
        }
        state.images.remove(&image.id);
        state.removed.remove(&image.id);
        records.extend(names.iter().map(untagged));
        records.push(deleted(&image.id));
        let layers = self.collect(state);
        self.forget(state, std::slice::from_ref(&image.id));
        records.extend(layers.iter().map(|(layer, _)| deleted(layer)));
        Ok(layers.iter().map(|(_, size)| size).sum())
    }
}

/// The names to remove along with `name`: a repository's digests are removed with its last tag.
fn names_to_remove(
    name: &str,
    image: &Image,
    options: RemoveOptions,
    users: &[ImageUser],
    state: &StoreState,
) -> Result<Vec<Reference>> {
    let names = state.index.names(&image.id);
    if !options.force
        && is_single(&names)
        && let Some(user) = users.first()
    {
        let container = short(&user.container);
        return Err(Error::conflict(format!(
            "conflict: unable to remove repository reference \"{name}\" (must force) - container {container} is using its referenced image {}",
            image.id.short()
        )));
    }
    let name = Reference::parse(name)?.or_latest();
    let others = names.into_iter().filter(|other| other.key() != name.key());
    let (same, _): (Vec<_>, Vec<_>) =
        others.partition(|other| other.name_only() == name.name_only());
    let mut removed = vec![name];
    if removed[0].digest().is_none() && same.iter().all(|other| other.tag().is_none()) {
        removed.extend(same);
    }
    Ok(removed)
}

/// Which conflicts to report.
struct Conflicts {
    names: bool,
    soft: bool,
}

fn refuse_conflict(
    image: &Image,
    names: &[Reference],
    users: &[ImageUser],
    count: Conflicts,
) -> Result<()> {
    let refuse = |force: &str, why: String| {
        let message = format!("conflict: unable to delete {} ({force}) - {why}", image.id.short());
        Err(Error::conflict(message))
    };
    if let Some(user) = users.iter().find(|user| user.running) {
        return refuse(
            "cannot be forced",
            format!("image is being used by running container {}", short(&user.container)),
        );
    }
    if count.soft && count.names && !names.is_empty() {
        return refuse("must be forced", "image is referenced in multiple repositories".to_owned());
    }
    match users.first() {
        Some(user) if count.soft => refuse(
            "must be forced",
            format!("image is being used by stopped container {}", short(&user.container)),
        ),
        _ => Ok(()),
    }
}

fn is_kept(state: &StoreState, image: &Image) -> bool {
    state.record(&image.id).is_some_and(|record| record.is_kept)
}

fn is_id_prefix(id: &Digest, text: &str) -> bool {
    id.as_str().starts_with(text) || id.hex().starts_with(text)
}

/// Whether all names belong to one repository, with at most one tag.
fn is_single(names: &[Reference]) -> bool {
    let tags = names.iter().filter(|name| name.tag().is_some()).count();
    let one_repository =
        names.array_windows().all(|[previous, next]| previous.name_only() == next.name_only());
    !names.is_empty() && tags <= 1 && one_repository
}

fn short(container: &str) -> &str {
    container.get(..12).unwrap_or(container)
}

fn untagged(name: &Reference) -> ImageDeleteResponseItem {
    ImageDeleteResponseItem { untagged: Some(name.familiar()), deleted: None }
}

fn deleted(id: &Digest) -> ImageDeleteResponseItem {
    ImageDeleteResponseItem { untagged: None, deleted: Some(id.to_string()) }
}

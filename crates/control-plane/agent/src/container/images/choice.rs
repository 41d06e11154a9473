//! Decides which image a task runs, in the order that the user guide states:
//!
//! 1. the image that the service has recorded: a registry's digest, or the ID of an image from a manager;
//! 2. the node's own image of that name, brought up to date if it came from a registry;
//! 3. the registry's image of that name;
//! 4. a manager's image of that name, or the one that the service last had under it;
//! 5. on the node of a standby, the image that the slot has last run.
//!
//! Nothing stands in for a build, except on a node of another architecture, whose task then says so.
//! An image that the node already has is used whatever its registry does; see `docs/decisions/0003`.

use std::pin::pin;
use std::time::Duration;

use futures::FutureExt as _;
use swarm_base::error::Error;
use swarm_blocking::blocking;
use swarm_image::{Digest, Platform, Reference};
use swarm_proto::ReasonKind;
use swarm_proto::v1::{ImageRequest, ImageStatus, LocalImage, Task};
use swarm_registry::{PullRequest, parse_auth};
use swarm_task_rules::image::grant;
use swarm_task_rules::labels::repository;
use tracing::warn;

use super::progress::Shown;
use super::running::Key;
use super::sources::{AWAITS_HOLDER, FetchError, Fetched, Search};
use super::{Purpose, TaskImages};
use crate::controller::ControllerError;
use crate::remarks::Remarks;

/// The pause between two searches for a missing build. A leader that doesn't track images answers each at once.
const MISSING_PAUSE: Duration = Duration::from_secs(1);

impl TaskImages {
    /// Gets the image of a task. The fetch stops with its last caller.
    pub(crate) async fn fetch(
        &self,
        purpose: Purpose,
        request: &ImageRequest,
        remarks: &Remarks,
    ) -> Result<ImageStatus, ControllerError> {
        let chosen = match &request.local_image {
            Some(local) => self.choose_local(purpose, request, local, remarks).await,
            None => self.choose_named(Some(purpose), request, remarks).await,
        };
        match chosen {
            Ok(Fetched { id, source }) => Ok(ImageStatus { id: id.to_string(), source }),
            Err(FetchError::Postponed(why)) => Err(ControllerError::temporary(why)),
            // Docker's message for a missing image, with the reason.
            Err(why) => Err(ControllerError::Fatal(
                ReasonKind::MissingImage.into(),
                format!("No such image: {} ({why})", request.reference),
            )),
        }
    }

    /// Gets the builds that a task backs up, as far as that is possible.
    pub(crate) async fn fetch_for_backup(&self, task: &Task, remarks: &Remarks) {
        for id in repository::images(task).flat_map(Digest::parse) {
            let purpose = Purpose::SpareId(id.to_string());
            if let Err(error) = self.fetch_local(purpose, &id, remarks).await {
                warn!(image.id = %id, %error, "failed to fetch a build for a backup");
            }
        }
    }

    /// Gets an image that no registry has, unless the node has it.
    pub(super) async fn fetch_local(
        &self,
        purpose: Purpose,
        id: &Digest,
        remarks: &Remarks,
    ) -> Result<Fetched, FetchError> {
        if let Some(present) = self.present(id.as_str()) {
            return Ok(present);
        }
        let start =
            |shown| Search::new(self.clone(), Some(purpose), shown).local(id.clone()).boxed();
        self.running.join(Key::Local(id.to_string()), remarks, start).await
    }

    async fn choose_local(
        &self,
        purpose: Purpose,
        request: &ImageRequest,
        local: &LocalImage,
        remarks: &Remarks,
    ) -> Result<Fetched, FetchError> {
        let id = Digest::parse(&local.id).map_err(failed)?;
        let name = &request.reference;
        // A user's own image may be meant for an emulator. The swarm puts spare copies on nodes of any architecture.
        let is_own = || self.present(id.as_str()).is_some() && !self.store.fetched().contains(&id);
        if !runs_here(local) && !is_own() {
            let other = self.choose_named(None, request, remarks).await?;
            let source = if other.source.is_empty() { "this node" } else { &other.source };
            let text = format!(
                "uses the image {} of {source}: the service's build {} is for another architecture",
                other.id.short(),
                id.short()
            );
            remarks.notice_of(ReasonKind::MissingBuild.into(), text);
            return Ok(other);
        }
        let fetched = match self.fetch_local(purpose.clone(), &id, remarks).await {
            // The fetch for an update fails instead, so that the old task keeps running.
            Err(missing @ FetchError::MissingBuild(_)) if matches!(purpose, Purpose::TaskId(_)) => {
                self.await_build(purpose, &id, &missing.to_string(), remarks).await?
            }
            other => other?,
        };
        if self.store.fetched().contains(&id) && self.present(name).is_some_and(|own| own.id != id)
        {
            remarks.notice(format!(
                "uses the manager's image {}, not this node's own {name}",
                id.short()
            ));
        }
        Ok(fetched)
    }

    /// Waits until a node has a build again, and fetches it. The task shows `why` until the transfer begins.
    async fn await_build(
        &self,
        purpose: Purpose,
        id: &Digest,
        why: &str,
        remarks: &Remarks,
    ) -> Result<Fetched, FetchError> {
        let attempts = Remarks::default();
        let fetch = async {
            loop {
                tokio::time::sleep(MISSING_PAUSE).await;
                match self.fetch_local(purpose.clone(), id, &attempts).await {
                    Err(FetchError::MissingBuild(_)) => {}
                    outcome => return outcome,
                }
            }
        };
        let mut fetch = pin!(fetch);
        let mut changes = attempts.subscribe();
        loop {
            match changes.borrow_and_update().progress.as_str() {
                "" | AWAITS_HOLDER => remarks.progress_of(ReasonKind::MissingBuild, why.to_owned()),
                progress => remarks.progress(progress),
            }
            tokio::select! {
                outcome = &mut fetch => {
                    remarks.progress("");
                    return outcome;
                }
                _ = changes.changed() => {}
            }
        }
    }

    /// Without a `purpose`, the leader names no other node.
    async fn choose_named(
        &self,
        purpose: Option<Purpose>,
        request: &ImageRequest,
        remarks: &Remarks,
    ) -> Result<Fetched, FetchError> {
        let pull = match pull_request(request) {
            Ok(pull) => pull,
            // The reference may be the ID of an image.
            Err(error) => return self.present(&request.reference).ok_or_else(|| failed(error)),
        };
        let key = Key::Named {
            reference: request.reference.clone(),
            auth: request.registry_auth.clone(),
        };
        let start =
            |shown| self.clone().fetch_named(purpose, request.clone(), pull.clone(), shown).boxed();
        let fetched = self.running.join(key, remarks, start).await?;
        if let Some(own) = self.own_build(&pull.reference, &fetched.id) {
            let registry = pull.reference.domain();
            remarks.notice(format!(
                "uses the image of registry {registry}, not this node's own {own}"
            ));
        }
        Ok(fetched)
    }

    async fn fetch_named(
        self,
        purpose: Option<Purpose>,
        request: ImageRequest,
        pull: PullRequest,
        shown: Shown,
    ) -> Result<Fetched, FetchError> {
        let search = || Search::new(self.clone(), purpose, shown);
        let fetched = if let Some(own) = self.present(&request.reference) {
            match self.update(&own, &pull, search).await {
                Ok(Some(current)) => current,
                // No registry has seen the task's credentials.
                Ok(None) => return Ok(own),
                Err(error) => {
                    let image = &request.reference;
                    warn!(
                        image,
                        error = error.to_string(),
                        "the task uses the node's image, which may be outdated"
                    );
                    return Ok(own);
                }
            }
        } else if let Some(digest) = pull.reference.digest() {
            search().pinned(&pull, digest).await?
        } else {
            match self.registries.look_up_for_task(&pull).await {
                Ok((digest, accepted)) => search().pinned(&accepted, &digest).await?,
                Err(error) => return search().tagged(&pull, error).await,
            }
        };
        let store = self.store.clone();
        let id = fetched.id.clone();
        let note = move || {
            store.note_grant(&id, &grant(&request.registry_auth));
            Ok(())
        };
        blocking(note).await.map_err(failed)?;
        Ok(fetched)
    }

    /// The image that the tag has in its registry now; `None` if the node's image did not come from there.
    async fn update(
        &self,
        own: &Fetched,
        pull: &PullRequest,
        search: impl FnOnce() -> Search,
    ) -> Result<Option<Fetched>, FetchError> {
        let checked = self.registries.check_for_task(pull).await.map_err(failed)?;
        let Some((digest, accepted)) = checked else { return Ok(None) };
        if self.store.registry_digests(&pull.reference).contains(&digest) {
            return Ok(Some(own.clone()));
        }
        search().pinned(&accepted, &digest).await.map(Some)
    }

    fn present(&self, name: &str) -> Option<Fetched> {
        let image = self.store.resolve(name).ok()?;
        Some(Fetched { id: image.id.clone(), source: String::new() })
    }

    /// The tag of a reference with a digest, if it stands for another image here that was built or loaded.
    fn own_build(&self, reference: &Reference, id: &Digest) -> Option<String> {
        reference.digest()?;
        let tag = reference.name_only().with_tag(reference.tag()?).ok()?;
        let is_other = self.store.owner_of(&tag).is_some_and(|own| own != *id);
        (is_other && self.store.registry_digests(&tag).is_empty()).then(|| tag.familiar())
    }
}

pub(super) fn runs_here(image: &LocalImage) -> bool {
    let platform = image.platform.clone().unwrap_or_default();
    let architecture = platform.architecture;
    architecture.is_empty()
        || Platform::host().accepts_config(&Platform {
            os: platform.os,
            architecture,
            variant: None,
        })
}

fn pull_request(request: &ImageRequest) -> Result<PullRequest, Error> {
    let reference = Reference::parse(&request.reference)?.or_latest();
    Ok(PullRequest { reference, platform: None, auth: parse_auth(&request.registry_auth)? })
}

fn failed(error: impl std::error::Error) -> FetchError {
    FetchError::Failed(error.to_string())
}

//! Runs the leader's errands for `swarm volume`: lists, stages and removes copies, and makes the volumes of trials.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::time::{Duration, Instant};

use swarm_engine::volume::VolumeState;
use swarm_files::durable::ScratchDirectory;
use swarm_files::footprint::Footprint;
use swarm_files::space::Space;
use swarm_proto::copies::errand::Kind;
use swarm_proto::copies::{Errand, ErrandReport, MarkedVolume};
use swarm_proto::v1::{SlotData, VolumeSize};
use swarm_slot_copies::node::{Change, CheckedErrand, Volume, trial_name, trial_of};
use swarm_volume_copy::{Pass, Replica, measure};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use super::disk::{to_stored, to_volume};
use super::error::VolumeError;
use super::{LocalVolumes, Order, RELEASE_INTERVAL, snapshot, standby};
use crate::remarks::Remarks;

/// How long a survey may walk through the files. The volumes that it has not reached are listed without their sizes.
const MEASURING_MAX: Duration = Duration::from_secs(8);
/// How long an errand waits for a task that is stopping. That is Docker's usual grace period, and a little more.
const RELEASE_MAX: Duration = Duration::from_secs(15);
/// How long a service may be paused for a trial of its current data. That is also the default for a backup.
const PAUSE_MAX: Duration = Duration::from_secs(10);

impl LocalVolumes {
    /// Dropping the future cancels a copy that is under way.
    pub(crate) async fn run_errand(self, errand: Errand) -> ErrandReport {
        let outcome = self.try_errand(errand).await;
        outcome.unwrap_or_else(|error| ErrandReport {
            error: error.to_string(),
            ..ErrandReport::default()
        })
    }

    async fn try_errand(&self, errand: Errand) -> Result<ErrandReport, VolumeError> {
        let mut report = ErrandReport::default();
        match errand.kind() {
            // An errand of a later version reads as a survey, which must not count as its success.
            Kind::Survey if errand.kind != i32::from(Kind::Survey) => {
                return Err(VolumeError::UnknownErrand);
            }
            Kind::Survey => report.volumes = self.survey(errand).await?,
            Kind::Stage => self.change_copy(errand, stage).await?,
            Kind::Remove => {
                let _turn = self.standby_turn(&errand).await;
                self.change_copy(errand, remove).await?;
            }
            Kind::SetAside => self.change_copy(errand, set_aside).await?,
            Kind::Lend => self.change_copy(errand, lend).await?,
            Kind::Clone => {
                let _turn = self.standby_turn(&errand).await;
                self.clone_copy(errand).await?;
            }
            Kind::EndTrial => self.end_trial(errand.new_id).await?,
            Kind::Snapshot => report.snapshot = Some(self.take_snapshot(errand).await?),
            Kind::Fetch => self.fetch_standby(errand).await?,
            Kind::Witness => self.witness(&errand.fence.unwrap_or_default()),
            Kind::Revoke => {
                let left = self.revoke(errand.fence.unwrap_or_default()).await?;
                report.lease_left_ms = u64::try_from(left.as_millis() + 1).unwrap_or(u64::MAX);
            }
        }
        Ok(report)
    }

    /// Keeps the passes away if the errand is about a standby.
    async fn standby_turn(&self, errand: &Errand) -> Option<standby::Turn> {
        let volume = errand.volumes.iter().find(|it| Volume::from(*it).side().is_some())?;
        Some(self.standbys.turn(&volume.marks.first()?.slot).await)
    }

    async fn survey(&self, errand: Errand) -> Result<Vec<MarkedVolume>, VolumeError> {
        let slots: HashSet<_> = errand.slots.iter().collect();
        let names: HashSet<_> = errand.volumes.iter().map(|volume| volume.name.as_str()).collect();
        let states = self.store().select(|name, marks| {
            names.contains(name) || marks.iter().any(|mark| slots.contains(&mark.slot))
        });
        let deadline = Instant::now() + MEASURING_MAX;
        let describe = move |state: VolumeState| {
            // The volume may be a file server that is away.
            let is_measured = errand.measures && !state.has_options;
            let size = is_measured.then(|| measure(&state.data, Some(deadline)).ok()?).flatten();
            let size = size.map(|it| VolumeSize {
                files: it.files,
                bytes: it.bytes,
                changed_ms: it.changed_ms,
                ..VolumeSize::default()
            });
            MarkedVolume { size, ..to_volume(state).into() }
        };
        Ok(spawn_blocking(move || states.into_iter().map(describe).collect()).await?)
    }

    /// Changes the errand's volumes while no task can take them.
    async fn change_copy(
        &self,
        errand: Errand,
        change: fn(&Self, &Errand, &CheckedErrand<'_>) -> Result<(), VolumeError>,
    ) -> Result<(), VolumeError> {
        // The leader repeats what it does unasked, and no command should have to wait for that.
        if errand.kind() != Kind::SetAside {
            self.await_release(|name| errand.volumes.iter().any(|it| it.name == name)).await?;
        }
        let marks = errand.volumes.iter().flat_map(|volume| &volume.marks);
        let lock =
            self.lock_slots(marks.map(|mark| &mark.slot).chain(&errand.slots).collect()).await;
        let volumes = self.clone();
        spawn_blocking(move || {
            let _lock = lock;
            let checked = volumes.check(&errand)?;
            volumes.check_released(|name| {
                checked.volumes().iter().any(|(_, present)| *present == name)
            })?;
            change(&volumes, &errand, &checked)
        })
        .await?
    }

    fn check<'a>(&self, errand: &'a Errand) -> Result<CheckedErrand<'a>, VolumeError> {
        Ok(CheckedErrand::new(errand, |name| self.named(name).map(to_volume))?)
    }

    /// Waits a little for the containers that have one of these volumes mounted, since they may be stopping.
    async fn await_release(&self, is_concerned: impl Fn(&str) -> bool) -> Result<(), VolumeError> {
        let deadline = Instant::now() + RELEASE_MAX;
        while Instant::now() < deadline && self.check_released(&is_concerned).is_err() {
            tokio::time::sleep(RELEASE_INTERVAL).await;
        }
        self.check_released(is_concerned)
    }

    pub(super) fn check_released(
        &self,
        is_concerned: impl Fn(&str) -> bool,
    ) -> Result<(), VolumeError> {
        for volume in self.store().select(|name, _| is_concerned(name)) {
            if let Some(id) = volume.mounted_by.first() {
                return Err(VolumeError::InUse { container: self.user(id).0, name: volume.name });
            }
        }
        Ok(())
    }

    async fn clone_copy(&self, errand: Errand) -> Result<(), VolumeError> {
        let checked = self.check(&errand)?;
        let sources = checked.volumes().iter().map(|&(name, present)| {
            let state =
                self.named(present).ok_or_else(|| VolumeError::Removed(present.to_owned()))?;
            Ok((name.to_owned(), state))
        });
        let sources: BTreeMap<_, _> = sources.collect::<Result<_, VolumeError>>()?;
        let names: Vec<_> = sources.keys().cloned().collect();
        let scratch = match errand.current.clone() {
            Some(data) => self.copy_current(data).await?,
            None => self.copy_idle(sources).await?,
        };
        let store = self.store().clone();
        spawn_blocking(move || {
            names.iter().try_for_each(|name| {
                let alias = trial_name(name, &errand.new_id);
                Ok(store.insert(&alias, [].into(), Vec::new(), &scratch.path().join(name))?)
            })
        })
        .await?
    }

    /// Returns a directory that has a directory for each volume.
    async fn copy_current(&self, data: SlotData) -> Result<ScratchDirectory, VolumeError> {
        let scratch = self.store().scratch_directory()?;
        let order = Order { data, ..Order::default() };
        snapshot::take(self, &order, scratch.path().to_owned(), PAUSE_MAX, &Remarks::default())
            .await?;
        Ok(scratch)
    }

    /// The same for volumes that no container writes to.
    async fn copy_idle(
        &self,
        sources: BTreeMap<String, VolumeState>,
    ) -> Result<ScratchDirectory, VolumeError> {
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let store = self.store().clone();
        spawn_blocking(move || {
            let (work, target) = (store.scratch_directory()?, store.scratch_directory()?);
            for (name, source) in &sources {
                let replica = Replica::create(work.path().join(name))?;
                let device = target.path().metadata()?.dev();
                let mut needed =
                    Footprint::measure(std::slice::from_ref(&source.data), device, u64::MAX);
                if replica.has_reflinks() {
                    needed.bytes = 0;
                }
                super::room::check_room(Space::at(target.path())?, needed)?;
                replica.mirror(&source.data, Pass::Final, &|| cancel.is_cancelled())?;
                fs::rename(replica.data(), target.path().join(name))?;
            }
            Ok(target)
        })
        .await?
    }

    async fn end_trial(&self, id: String) -> Result<(), VolumeError> {
        let is_of_trial = |name: &str| trial_of(name) == Some(&id);
        self.await_release(is_of_trial).await?;
        let states = self.store().select(|name, _| is_of_trial(name));
        let volumes = self.clone();
        spawn_blocking(move || {
            states.iter().try_for_each(|state| volumes.remove_unneeded(&state.name))
        })
        .await?
    }

    /// Removes a volume, although the containers of tasks that have ended may still refer to it.
    pub(super) fn remove_unneeded(&self, name: &str) -> Result<(), VolumeError> {
        Ok(self.store().remove(name, true, &|name| self.other_users(name))?)
    }

    /// The IDs of the containers that refer to a volume, and are not those of tasks.
    fn other_users(&self, name: &str) -> Vec<String> {
        let mut users = self.engine.volumes().users(name);
        users.retain(|id| self.user(id).1.is_none());
        users
    }
}

fn stage(
    volumes: &LocalVolumes,
    errand: &Errand,
    checked: &CheckedErrand<'_>,
) -> Result<(), VolumeError> {
    volumes.apply(checked.staging())?;
    for mount in &errand.empty_mounts {
        let scratch = volumes.store().scratch_directory()?;
        let data = scratch.path().join("data");
        fs::create_dir(&data)?;
        fs::set_permissions(&data, Permissions::from_mode(0o755))?;
        let volume = checked.staged(&mount.source);
        let labels = mount.volume_options.clone().unwrap_or_default().labels;
        let marks = volume.marks.into_iter().map(to_stored).collect();
        volumes.store().insert(&volume.name, labels, marks, &data)?;
    }
    Ok(())
}

fn remove(
    volumes: &LocalVolumes,
    _: &Errand,
    checked: &CheckedErrand<'_>,
) -> Result<(), VolumeError> {
    checked.removal().into_iter().try_for_each(|change| match change {
        Change::Remove(name) => volumes.remove_unneeded(&name),
        change => volumes.apply(vec![change]),
    })
}

fn set_aside(
    volumes: &LocalVolumes,
    _: &Errand,
    checked: &CheckedErrand<'_>,
) -> Result<(), VolumeError> {
    // A user's own container would find an empty volume at its next start.
    for (_, present) in checked.volumes() {
        if let Some(id) = volumes.other_users(present).first() {
            return Err(VolumeError::InUse {
                name: (*present).to_owned(),
                container: volumes.user(id).0,
            });
        }
    }
    volumes.apply(checked.setting_aside())
}

fn lend(
    volumes: &LocalVolumes,
    _: &Errand,
    checked: &CheckedErrand<'_>,
) -> Result<(), VolumeError> {
    volumes.apply(checked.lending())
}

//! Gives a restore's task its empty directories, keeps it from filling the disk, and stores what it has written.

use std::time::SystemTime;

use swarm_files::space::Space;
use swarm_proto::v1::VolumeReport;
use swarm_task_rules::labels::backup::ADOPT;
use tokio::task::spawn_blocking;

use super::{JobData, files};
use crate::container::local_volumes::error::VolumeError;
use crate::container::local_volumes::{restored, room};

impl JobData {
    pub(super) async fn supply_directories(&self) -> Result<(), VolumeError> {
        let (order, directory) = (self.order(), self.directory()?);
        room::check_reserve(Space::at(&directory)?)?;
        let prepare = move || {
            files::remove_note(&directory);
            restored::prepare(&order, &directory)
        };
        spawn_blocking(prepare).await??;
        self.guard_reserve()
    }

    pub(super) fn guard_reserve(&self) -> Result<(), VolumeError> {
        drop(self.watch(room::watch_reserve(self.directory()?)));
        Ok(())
    }

    pub(super) async fn collect_restore(&self) -> Result<VolumeReport, VolumeError> {
        self.guard.lock().take();
        let (volumes, order, directory) = (self.volumes.clone(), self.order(), self.directory()?);
        let (task_id, has_manifest) = (self.task_id.clone(), self.is_of_repository);
        let storing = self.storing.clone();
        let store = move || {
            let _storing = storing.lock();
            let note = match files::read_note(&directory) {
                Some(note) => note,
                None => {
                    // The job may have ended between two looks, or while no daemon ran.
                    room::check_reserve(Space::at(&directory)?)?;
                    let manifest =
                        has_manifest.then(|| files::read_manifest(&directory)).transpose()?;
                    let sizes = restored::arrange(&order, manifest.as_ref(), &directory)?;
                    let note = VolumeReport {
                        volume_names: sizes.iter().map(|size| size.name.clone()).collect(),
                        sizes,
                        taken_ms: manifest.map_or(0, |it| it.taken_ms),
                        ..VolumeReport::default()
                    };
                    files::write_note(&directory, &note)?;
                    note
                }
            };
            restored::store(&volumes, &order, &note.volume_names, &task_id, &directory)?;
            Ok::<_, VolumeError>(note)
        };
        let note = spawn_blocking(store).await??;
        self.remarks.outcome(self.outcome(&note.volume_names));
        Ok(note)
    }

    /// The job's history shows earlier restores too, so this has the time.
    fn outcome(&self, names: &[String]) -> String {
        let slot = self.slot();
        let mut lacking = self.order().mounted_names;
        lacking.retain(|name| !names.contains(name));
        let mut text =
            format!("restored {slot} at {}", swarm_base::log::rfc3339(SystemTime::now()));
        if !lacking.is_empty() {
            text += &format!(", without {}", lacking.join(", "));
        }
        if !self.is_of_repository {
            let service = slot.rsplit_once('.').map_or(slot, |(service, _)| service);
            text +=
                &format!("; to use this copy, give {service} the label {ADOPT}={}", self.task_id);
        }
        text
    }
}

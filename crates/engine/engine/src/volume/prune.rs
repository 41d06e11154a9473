//! `docker volume prune`.

use bollard_stubs::models::VolumePruneResponse;
use swarm_base::ErrorClass;
use swarm_base::error::Result;
use swarm_docker_values::filter::{Filters, boolean, check_keys, has_label, values};
use swarm_docker_values::filter_keys as filters;

use super::store::{ANONYMOUS_LABEL, VolumeStore, VolumeUsers};

impl VolumeStore {
    /// Removes volumes that no container refers to: the anonymous ones, or with `all=true` every one. `known` returns a
    /// volume's users as of a moment ago; `users` returns the current ones and is called only for volumes about to be
    /// removed. Volumes with the mark of a slot stay: a slot that waits or moves has no container.
    pub fn prune(
        &self,
        filters: &Filters,
        known: VolumeUsers<'_>,
        users: VolumeUsers<'_>,
    ) -> Result<VolumePruneResponse> {
        check_keys(filters, &filters::VOLUME_PRUNE)?;
        let all = boolean(filters, "all")?.unwrap_or(false);
        let mut deleted = Vec::new();
        let mut reclaimed = 0u64;
        for volume in self.all() {
            let wanted = (all || volume.labels.contains_key(ANONYMOUS_LABEL))
                && values(filters, "label").iter().all(|label| has_label(&volume.labels, label))
                && !values(filters, "label!").iter().any(|label| has_label(&volume.labels, label));
            if !wanted || self.is_marked(&volume.name) || !known(&volume.name).is_empty() {
                continue;
            }
            let size = self.size(&volume).unwrap_or(0);
            match self.remove(&volume.name, false, users) {
                Ok(()) => {
                    reclaimed += size;
                    deleted.push(volume.name);
                }
                // It was put to use or removed after the check.
                Err(error)
                    if matches!(error.class(), ErrorClass::Conflict | ErrorClass::NotFound) => {}
                Err(error) => return Err(error),
            }
        }
        self.publish_pruned(reclaimed);
        Ok(VolumePruneResponse {
            volumes_deleted: Some(deleted),
            space_reclaimed: Some(i64::try_from(reclaimed).unwrap_or(i64::MAX)),
        })
    }
}

//! `docker volume ls` and the volumes' part of `docker system df`.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bollard_stubs::models::{Volume, VolumeUsageData};
use swarm_base::error::Result;
use swarm_docker_values::expressions::Expressions;
use swarm_docker_values::filter::{Filters, boolean, check_keys, has_label, values};
use swarm_docker_values::filter_keys as filters;

use super::store::{VolumeStore, VolumeUsers};

impl VolumeStore {
    /// Lists volumes by name.
    pub fn list(&self, filters: &Filters, users: VolumeUsers<'_>) -> Result<Vec<Volume>> {
        select(self.all(), filters, users)
    }

    /// All volumes with their sizes and reference counts.
    pub fn disk_usage(&self, users: VolumeUsers<'_>) -> Vec<Volume> {
        let mut volumes = self.all();
        for volume in &mut volumes {
            let size = self.size(volume).map_or(-1, |size| i64::try_from(size).unwrap_or(i64::MAX));
            let ref_count = i64::try_from(users(&volume.name).len()).unwrap_or(i64::MAX);
            volume.usage_data = Some(VolumeUsageData { size, ref_count });
        }
        volumes
    }

    /// The directories of the volumes, by name. Those with mount options are left out, since their servers may be away.
    pub fn directories(&self) -> BTreeMap<String, PathBuf> {
        let plain = self.all().into_iter().filter(|volume| volume.options.is_empty());
        plain.map(|volume| (volume.name.clone(), self.data(&volume.name))).collect()
    }

    /// The size of a volume's files. A volume with mount options or behind a link has none: its server may be slow or away.
    pub(super) fn size(&self, volume: &Volume) -> Option<u64> {
        let data = self.data(&volume.name);
        (volume.options.is_empty() && !data.is_symlink()).then(|| size_of(&data).ok())?
    }

    pub(super) fn all(&self) -> Vec<Volume> {
        self.volumes().iter().map(|(name, entry)| self.describe(name, entry)).collect()
    }
}

/// The volumes that pass the filters.
pub(super) fn select(
    volumes: Vec<Volume>,
    filters: &Filters,
    users: VolumeUsers<'_>,
) -> Result<Vec<Volume>> {
    check_keys(filters, &filters::VOLUMES)?;
    let dangling = boolean(filters, "dangling")?;
    let any = |key: &str, fits: &dyn Fn(&String) -> bool| {
        let wanted = values(filters, key);
        wanted.is_empty() || wanted.iter().any(fits)
    };
    let names = Expressions::new(values(filters, "name"));
    let chosen = volumes.into_iter().filter(|volume| {
        names.admit(&volume.name)
            && any("driver", &|driver| volume.driver == *driver)
            && values(filters, "label").iter().all(|label| has_label(&volume.labels, label))
            && dangling.is_none_or(|dangling| users(&volume.name).is_empty() == dangling)
    });
    Ok(chosen.collect())
}

/// The total size of all regular files below a directory. Files that disappear in the meantime don't count.
fn size_of(directory: &Path) -> io::Result<u64> {
    let mut total = 0;
    let mut directories = vec![directory.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory)?.flatten() {
            let Ok(status) = entry.metadata() else { continue };
            if status.is_dir() {
                directories.push(entry.path());
            } else if status.is_file() {
                total += status.size() / status.nlink().max(1);
            }
        }
    }
    Ok(total)
}

//! Chooses the SELinux labels of a new container, and labels its files when it starts.

use std::collections::BTreeSet;
use std::path::Path;

use bollard_stubs::models::HostConfig;
use swarm_base::error::Result;
use swarm_oci::selinux::{Labels, random_level};
use swarm_oci::spec::is_privileged;
use swarm_oci::spec::mounts::MountSource;

use super::Bundles;
use crate::container::settings::security::Security;
use crate::container::{Container, Record};
use crate::mounts::{VOLUME, default_files};
use crate::namespaces;

impl Bundles {
    /// As in Docker, a container that shares a namespace gets the labels of its owner, and the host has none.
    pub(crate) fn choose_labels(&self, host: &HostConfig) -> Result<Option<Labels>> {
        if !self.machine.config.selinux || is_privileged(host) {
            return Ok(None);
        }
        let options = Security::of(host)?.labels;
        for mode in [&host.ipc_mode, &host.pid_mode].into_iter().filter(|_| options.is_empty()) {
            if mode.as_deref() == Some("host") {
                return Ok(None);
            }
            if let Some(owner) = namespaces::owner(mode) {
                return Ok(self.containers.get(owner)?.read(|record| record.selinux.clone()));
            }
        }
        let level = |record: &Record| {
            Some(record.selinux.as_ref()?.process.splitn(4, ':').nth(3)?.to_owned())
        };
        let taken: BTreeSet<String> =
            self.containers.all().iter().filter_map(|other| other.read(level)).collect();
        let free = std::iter::repeat_with(random_level).find(|level| !taken.contains(level));
        Labels::new(&options, &free.unwrap_or_default())
    }

    /// Labels the engine's own files, local volumes, and binds with the mode `z` or `Z`.
    pub(super) fn relabel_mounts(
        &self,
        container: &Container,
        record: &Record,
        labels: &Labels,
    ) -> Result<()> {
        // Containers that share a network also share the files in `/etc`.
        for (mounts, is_shared) in
            [(default_files(container, record), true), (self.mounts.memory_mounts(record), false)]
        {
            for mount in mounts {
                if let MountSource::Path(path) = mount.source {
                    labels.relabel(&path, is_shared)?;
                }
            }
        }
        for point in &record.mounts {
            let has = |flag: &str| {
                point.mode.iter().flat_map(|mode| mode.split(',')).any(|own| own == flag)
            };
            let is_local =
                point.typ.as_deref() == Some(VOLUME) && point.driver.as_deref() == Some("local");
            let source = point.source.as_deref().filter(|source| !source.is_empty());
            if let Some(source) = source.filter(|_| is_local || has("z") || has("Z")) {
                labels.relabel(Path::new(source), !has("Z"))?;
            }
        }
        Ok(())
    }
}

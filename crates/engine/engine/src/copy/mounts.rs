//! Mounts on the host what a copy needs: the container's root and its volumes.
//!
//! These are the mounts of a running container, so `Mounts::unmount_files` removes them, and so does the next daemon
//! after a crash.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

use std::path::{Path, PathBuf};

use swarm_base::error::Result;
use swarm_blocking::user_path;
use swarm_files::root::through_proc;
use swarm_oci::spec::mounts::MountSource;

use super::ContainerFiles;
use super::view::{Layout, Mount};
use crate::container::{Container, Record};
use crate::mounts::{IMAGE, default_files, mount_options, skips_copy_up, subpath};

impl ContainerFiles {
    /// Mounts the container's root, unless it is mounted already.
    pub(super) fn mount_root(&self, container: &Container, record: &Record) -> Result<Layout> {
        let layers = self.mounts.lower_dirs(&record.image_id)?;
        Ok(Layout {
            root: container.overlay.mount(&layers)?,
            read_only: record.host.readonly_rootfs == Some(true),
            stage: container.overlay.work(),
            mounts: Vec::new(),
        })
    }

    /// The container's volumes and binds, parents first.
    pub(super) fn mount_sources(
        &self,
        container: &Container,
        record: &Record,
    ) -> Result<Vec<Mount>> {
        let mut mounts = Vec::new();
        for file in default_files(container, record) {
            let MountSource::Path(source) = file.source else { continue };
            mounts.push(Mount {
                source,
                subpath: None,
                destination: file.destination,
                recursive: false,
                read_only: file.read_only,
                read_only_below: false,
            });
        }
        for (index, point) in record.mounts.iter().enumerate() {
            let destination = PathBuf::from(point.destination.clone().unwrap_or_default());
            let mut source = PathBuf::from(point.source.clone().unwrap_or_default());
            let subpath = mount_options::subpath(record, &destination);
            if point.typ.as_deref() == Some(IMAGE) {
                source = self.mounts.mount_image(record, index)?;
            }
            if let Some(name) = &point.name {
                source = self.volumes.mount(name, record.id.as_str())?;
                // The first start would not fill a volume into which something was copied.
                if record.state.started_at == 0 && !skips_copy_up(record, point) {
                    let part = subpath::open(&source, subpath.unwrap_or(Path::new(".")))?;
                    let into = through_proc(&part).join(".");
                    let root = container.overlay.merged();
                    self.volumes.fill(name, &into, &root, &destination)?;
                }
            }
            let submounts = mount_options::submounts(record, &destination);
            mounts.push(Mount {
                source,
                subpath: subpath.map(Path::to_owned),
                destination,
                recursive: submounts.included,
                read_only: point.rw == Some(false),
                read_only_below: submounts.read_only,
            });
        }
        // A tmpfs has no source, and `/etc/hosts` has none before the first start.
        mounts.retain(|mount| user_path::exists(&mount.source));
        mounts.sort_by_key(|mount| mount.destination.components().count());
        Ok(mounts)
    }
}

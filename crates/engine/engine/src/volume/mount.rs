//! Mounts volumes for containers, and makes the mounts of volumes that have mount options.
//!
//! Such a mount is made for the volume's first user and removed after the last. It survives a restart of the daemon:
//! the new daemon calls [`VolumeStore::mount`] again for every running container, which leaves existing mounts alone.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarm_base::error::{Error, Result, io};
use swarm_base::mount_table;
use swarm_blocking::{aside, user_path};

use super::mount_options::MountOptions;
use super::store::{VolumeStore, no_such_volume};

/// How long a server may take for a mount. Docker gives a volume plugin as long.
const MOUNT_MAX: Duration = Duration::from_secs(120);
/// Stands among a volume's users while a thread mounts the volume, since the thread may outlast its container.
const MOUNTING: &str = "a mount in progress";

impl VolumeStore {
    /// Mounts the volume for a container if the volume has mount options, and waits until it answers. The container must
    /// release the volume even after an error.
    pub(crate) async fn reach(&self, name: &str, container: &str) -> Result<()> {
        let has_options = self.volumes().get_mut(name).is_some_and(|entry| {
            entry.mounted_by.insert(container.to_owned());
            !entry.record.options.is_empty()
        });
        if !has_options {
            // An operator may have replaced the directory with a link or a mount.
            return user_path::reach(&self.data(name)).await;
        }
        let store = self.clone();
        let own = name.to_owned();
        let mount = move || store.mount(&own, MOUNTING).and_then(|_| store.unmount(&own, MOUNTING));
        let data = self.data(name);
        // A call that is stuck in the mounted file system must not delay this one, so this one has another path.
        user_path::call(&self.directory(name), MOUNT_MAX, mount).await?.map_err(|error| {
            let message = format!("error while mounting volume '{}': {error}", data.display());
            Error::new(error.class(), message).with_source(error)
        })?;
        user_path::reach(&data).await
    }

    /// Prepares the volume for a container; returns the directory to bind. Repeated calls for the same container are
    /// harmless.
    pub fn mount(&self, name: &str, container: &str) -> Result<PathBuf> {
        // A user keeps the volume from being removed or unmounted, also while the store is not locked.
        let (options, is_new) = {
            let mut volumes = self.volumes();
            let entry = volumes.get_mut(name).ok_or_else(|| no_such_volume(name))?;
            let options = MountOptions::parse(&entry.record.options)?;
            (options, entry.mounted_by.insert(container.to_owned()))
        };
        let data = self.data(name);
        let Some(options) = options else { return Ok(data) };
        let mounted = self.prepare(name, || {
            if is_mount_point(&data)? { Ok(()) } else { attach(&options, &data) }
        });
        let Err(error) = mounted else { return Ok(data) };
        if is_new && let Some(entry) = self.volumes().get_mut(name) {
            entry.mounted_by.remove(container);
        }
        let message = format!("failed to mount local volume: {error}");
        Err(Error::new(error.class(), message).with_source(error))
    }

    /// Runs work that may block for long, one at a time for each volume. Other volumes and the runtime's other tasks
    /// don't wait for it.
    pub(super) fn prepare(&self, name: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let preparing = self.volumes().get(name).map(|entry| entry.preparing.clone());
        let preparing = preparing.ok_or_else(|| no_such_volume(name))?;
        aside(|| {
            let _alone = preparing.lock();
            work()
        })
    }

    /// Releases the volume, which the container no longer needs.
    pub fn unmount(&self, name: &str, container: &str) -> Result<()> {
        let mut volumes = self.volumes();
        let Some(entry) = volumes.get_mut(name) else { return Ok(()) };
        if entry.mounted_by.remove(container) && container != MOUNTING {
            self.publish("unmount", name, &[("container", container.to_owned())]);
        }
        let has_options = !entry.record.options.is_empty();
        drop(volumes);
        if has_options { self.release_mount(name) } else { Ok(()) }
    }

    /// Unmounts the volume if it is mounted and has no user. The store must not be locked, since the kernel may wait for
    /// the volume's server.
    pub(super) fn release_mount(&self, name: &str) -> Result<()> {
        if !self.is_mounted_in_vain(name)? {
            return Ok(());
        }
        let store = self.clone();
        let own = name.to_owned();
        let release = move || store.prepare(&own, || store.detach(&own));
        user_path::call_once(&self.data(name), release)?
    }

    fn detach(&self, name: &str) -> Result<()> {
        // A user that comes after this check waits for its turn, and mounts the volume again.
        if !self.is_mounted_in_vain(name)? {
            return Ok(());
        }
        umount2(&self.data(name), MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)
            .map_err(|e| io(format!("unmount volume {name}"))(e.into()))
    }

    fn is_mounted_in_vain(&self, name: &str) -> Result<bool> {
        let is_unused = self.volumes().get(name).is_some_and(|entry| entry.mounted_by.is_empty());
        Ok(is_unused && is_mount_point(&self.data(name))?)
    }
}

fn attach(options: &MountOptions, data: &Path) -> Result<()> {
    let options = options.resolved(super::mount_options::look_up)?;
    let device = options.device.as_str();
    let flags = options.flags;
    let text = options.data.join(",");
    let kind = (!flags.contains(MsFlags::MS_BIND)).then_some(options.kind.as_str());
    mount(Some(device), data, kind, flags, Some(text.as_str())).map_err(|errno| {
        let what = options.describe(data);
        match (errno, kind) {
            (Errno::ENODEV, Some(kind)) => Error::system(format!(
                "{what}: no such device: the kernel lacks the file system {kind:?}"
            )),
            _ => io(what)(errno.into()),
        }
    })?;
    // The kernel ignores all other flags when it creates a bind mount, and takes a propagation only by itself.
    let ignored = flags & !(MsFlags::MS_BIND | MsFlags::MS_REC);
    let remount = (kind.is_none() && !ignored.is_empty())
        .then_some(MsFlags::MS_BIND | MsFlags::MS_REMOUNT | ignored);
    for flags in remount.into_iter().chain(options.propagation) {
        if let Err(error) = mount(None::<&str>, data, None::<&str>, flags, None::<&str>) {
            let _ = umount2(data, MntFlags::MNT_DETACH);
            return Err(io(format!("remount {}", data.display()))(error.into()));
        }
    }
    Ok(())
}

/// Checks this process's mount table, since comparing devices would miss bind mounts of the same file system. Does not
/// touch the mount itself, whose server may be away.
pub(super) fn is_mount_point(path: &Path) -> Result<bool> {
    let table = mount_table::read().map_err(io("read mount table"))?;
    let parent = user_path::canonicalize(path.parent().unwrap_or(path));
    let parent = parent.map_err(io(format!("find {}", path.display())))?;
    let path = parent.join(path.file_name().unwrap_or_default());
    Ok(table.iter().any(|mount| mount.point == path))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::volume::CreateVolume;

    /// The runtime's only thread would be blocked too.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_slow_volume_delays_nothing_else() {
        let root = tempfile::tempdir().expect("a directory");
        let store = VolumeStore::open(root.path()).expect("a store");
        for name in ["slow", "other"] {
            store.create(CreateVolume { name: name.into(), ..Default::default() }).expect("create");
        }
        let (begin, begun) = tokio::sync::oneshot::channel();
        let (end, ended) = mpsc::channel();
        let hang = move || {
            begin.send(()).expect("the test waits");
            ended.recv().expect("the other task runs");
            Ok(())
        };
        let same = store.clone();
        let slow = tokio::spawn(async move { same.prepare("slow", hang) });
        begun.await.expect("the slow work begins");
        tokio::spawn(async move {
            store.mount("other", "c").expect("mount");
            end.send(()).expect("the slow work waits");
        });
        slow.await.expect("no panic").expect("no error");
    }
}

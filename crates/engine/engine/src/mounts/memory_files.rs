//! Files that a container gets from memory: the secrets and configs of a task.
//!
//! The record has only their targets. The content comes with each start, and stays in a tmpfs of the container until
//! that run ends. Each file is named by its position in the record. Mirrors moby's `setupSecretDir`.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_files::root::Root;
use swarm_oci::spec::mounts::{MountSource, ResolvedMount};

use super::Mounts;
use crate::container::{Container, ContainerId, Record};

/// The content and attributes of a file. It has no `Debug`, so that it can't end up in a log.
pub struct MemoryFile {
    /// The content.
    pub data: Vec<u8>,
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// The permissions. Other bits, such as set-user-ID, are ignored.
    pub mode: u32,
}

impl Mounts {
    /// Writes the files for the next run. The caller holds the operation lock.
    pub(crate) fn write_memory_files(
        &self,
        container: &Container,
        files: &[MemoryFile],
    ) -> Result<()> {
        if files.is_empty() || container.read(Record::is_running) {
            return Ok(());
        }
        self.remove_memory_files(&container.id);
        write(&self.memory_directory(&container.id), files)
            .inspect_err(|_| self.remove_memory_files(&container.id))
            .map_err(io_error("writing the container's secrets and configs"))
    }

    /// The files of the current run, for a restart. Empty if the container does not run.
    pub(crate) async fn read_memory_files(&self, container: &Container) -> Result<Vec<MemoryFile>> {
        let _operation = container.operation.lock().await;
        if !container.read(Record::is_running) {
            return Ok(Vec::new());
        }
        let directory = self.memory_directory(&container.id);
        (0..container.read(|record| record.memory_files.len()))
            .map(|index| read(&directory.join(index.to_string())))
            .collect::<io::Result<_>>()
            .map_err(io_error("reading the container's secrets and configs"))
    }

    /// Refuses to start a container without its files, or with a target that can't be a file.
    pub(crate) fn check_memory_files(&self, record: &Record, root: &Root) -> Result<()> {
        if self.memory_mounts(record).len() != record.memory_files.len() {
            return Err(Error::conflict(
                "the container's secrets and configs are only available while its task runs",
            ));
        }

        for target in &record.memory_files {
            // The image's files say nothing about a target that is inside a mount.
            let mut mounts = record.mounts.iter().filter_map(|mount| mount.destination.as_ref());
            if mounts.any(|mount| target.starts_with(mount)) {
                continue;
            }
            let why = if let Some(file) = target.ancestors().skip(1).find(|path| root.is_file(path))
            {
                format!("{} is not a directory", file.display())
            } else if root.open_in(target, OFlag::O_PATH | OFlag::O_DIRECTORY).is_ok() {
                "it is a directory".to_owned()
            } else {
                continue;
            };
            let message = format!("cannot mount a secret or config at {}: {why}", target.display());
            return Err(Error::invalid(message));
        }
        Ok(())
    }

    /// Read-only binds of the files that exist at the moment.
    pub(crate) fn memory_mounts(&self, record: &Record) -> Vec<ResolvedMount> {
        let directory = self.memory_directory(&record.id);
        let mut mounts = Vec::new();
        for (index, target) in record.memory_files.iter().enumerate() {
            let source = directory.join(index.to_string());
            if source.exists() {
                mounts.push(ResolvedMount {
                    destination: target.clone(),
                    source: MountSource::Path(source),
                    read_only: true,
                    read_only_below: false,
                    propagation: "rprivate".to_owned(),
                    recursive: false,
                });
            }
        }
        mounts
    }

    /// Removes the files and their tmpfs, if there are any.
    pub(crate) fn remove_memory_files(&self, id: &ContainerId) {
        if let Err(error) = remove(&self.memory_directory(id))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(container.id = %id, %error, "removing secrets and configs failed");
        }
    }

    /// The mount point of a container's tmpfs.
    pub(crate) fn memory_directory(&self, id: &ContainerId) -> PathBuf {
        self.machine.config.exec_root.join("secrets").join(id.as_str())
    }
}

fn write(directory: &Path, files: &[MemoryFile]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    // Not `noexec`, since configs may be scripts.
    let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
    let tmpfs =
        |options: &str| mount(Some("tmpfs"), directory, Some("tmpfs"), flags, Some(options));
    match tmpfs("mode=700,noswap") {
        // `noswap` needs Linux 6.4 and the initial user namespace.
        Err(Errno::EINVAL) => tmpfs("mode=700")?,
        mounted => mounted?,
    }
    for (index, file) in files.iter().enumerate() {
        let path = directory.join(index.to_string());
        fs::write(&path, &file.data)?;
        chown(&path, Some(file.uid), Some(file.gid))?;
        fs::set_permissions(&path, Permissions::from_mode(file.mode & 0o777))?;
    }
    Ok(())
}

fn read(path: &Path) -> io::Result<MemoryFile> {
    let status = fs::metadata(path)?;
    Ok(MemoryFile {
        data: fs::read(path)?,
        uid: status.uid(),
        gid: status.gid(),
        mode: status.mode(),
    })
}

fn remove(directory: &Path) -> io::Result<()> {
    // Delete the files first: a container that binds the host's root has a copy of this mount.
    let deleted = fs::read_dir(directory)?.try_for_each(|entry| fs::remove_file(entry?.path()));
    match umount2(directory, MntFlags::MNT_DETACH) {
        Ok(()) | Err(Errno::EINVAL) => fs::remove_dir(directory).and(deleted),
        Err(error) => Err(error.into()),
    }
}

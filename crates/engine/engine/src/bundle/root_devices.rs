//! The device nodes that outlast a run: those outside the container's own `/dev`.
//!
//! As with runc, such a node becomes a file of the container's layer, or of the directory that is bound at its path.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

use std::io;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag};
use nix::sys::stat::{FchmodatFlags, Mode, SFlag, fchmodat, fstatat, makedev, mknodat};
use nix::unistd::{UnlinkatFlags, fchownat, unlinkat};
use oci_spec::runtime::{LinuxDevice, LinuxDeviceType, Spec};
use swarm_archive::tarball::inside;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::user_path;
use swarm_files::root::Root;
use swarm_oci::spec::mounts::has_bound_dev;

/// Takes those devices out of the specification, and creates them in the root of a container that does not run.
pub(super) fn create(specification: &mut Spec, root: &Root) -> Result<()> {
    // As in runc, a `/dev` of the host gets no nodes.
    if !has_bound_dev(specification) {
        create_in_binds(specification)?;
    }
    let all = specification.linux_mut().as_mut().and_then(|linux| linux.devices_mut().as_mut());
    let Some(all) = all else { return Ok(()) };
    let outside: Vec<_> = all.extract_if(.., |one| !path_of(one).starts_with("/dev")).collect();
    for device in all {
        device.set_path(path_of(device));
    }
    for device in &outside {
        let path = path_of(device);
        let what = format!("error creating device {}", path.display());
        let mut mounts = specification.mounts().iter().flatten().map(|mount| mount.destination());
        if let Some(mount) = mounts.find(|mount| path.starts_with(mount)) {
            return Err(Error::invalid(format!("{what}: the mount {} hides it", mount.display())));
        }
        create_node(device, &path, root).map_err(io_error(what))?;
    }
    Ok(())
}

/// Takes the devices below `/dev` that lie in a bind out of the specification, and creates those that it lacks.
fn create_in_binds(specification: &mut Spec) -> Result<()> {
    let binds = specification.mounts().iter().flatten().filter_map(|mount| {
        let is_bind = mount.typ().as_deref() == Some("bind");
        let source =
            mount.source().clone().filter(|source| is_bind && user_path::is_dir(source))?;
        mount.destination().starts_with("/dev").then(|| (mount.destination().clone(), source))
    });
    let binds: Vec<_> = binds.collect();
    let all = specification.linux_mut().as_mut().and_then(|linux| linux.devices_mut().as_mut());
    let Some(all) = all else { return Ok(()) };
    for (destination, source) in binds {
        for device in all.extract_if(.., |one| path_of(one).starts_with(&destination)) {
            let path = path_of(&device);
            let below = Path::new("/").join(path.trim_prefix(&destination));
            let created = Root::open(&source).and_then(|root| {
                if root.is_file(&below) { Ok(()) } else { create_node(&device, &below, &root) }
            });
            created.map_err(io_error(format!("error creating device {}", path.display())))?;
        }
    }
    Ok(())
}

fn path_of(device: &LinuxDevice) -> PathBuf {
    Path::new("/").join(inside(device.path()))
}

fn create_node(device: &LinuxDevice, path: &Path, root: &Root) -> io::Result<()> {
    let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::EEXIST)?;
    root.create_dir_all(parent)?;
    let directory = root.open_in(parent, OFlag::O_PATH | OFlag::O_DIRECTORY)?;
    // The node of the last run may have other numbers. Any other file stays, and is an error.
    let present = fstatat(&directory, name, AtFlags::AT_SYMLINK_NOFOLLOW);
    if present.is_ok_and(|it| matches!(it.st_mode & libc::S_IFMT, libc::S_IFCHR | libc::S_IFBLK)) {
        unlinkat(&directory, name, UnlinkatFlags::NoRemoveDir)?;
    }
    let kind = if device.typ() == LinuxDeviceType::B { SFlag::S_IFBLK } else { SFlag::S_IFCHR };
    let numbers = makedev(device.major().unsigned_abs(), device.minor().unsigned_abs());
    mknodat(&directory, name, kind, Mode::empty(), numbers)?;
    let user = device.uid().map(Into::into);
    let group = device.gid().map(Into::into);
    fchownat(&directory, name, user, group, AtFlags::AT_SYMLINK_NOFOLLOW)?;
    let mode = Mode::from_bits_truncate(device.file_mode().unwrap_or(0o666));
    Ok(fchmodat(&directory, name, mode, FchmodatFlags::NoFollowSymlink)?)
}

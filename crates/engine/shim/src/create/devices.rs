//! Fills a container's `/dev`. The daemon creates the nodes that lie elsewhere (`root_devices` in the crate `engine`).

use std::io;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::AtFlags;
use nix::sys::stat::{Mode, SFlag, makedev, mknodat, umask};
use nix::unistd::{fchownat, symlinkat};
use oci_spec::runtime::{Linux, LinuxDevice, LinuxDeviceType};
use swarm_files::mount_tree::MountTree;
use swarm_oci::spec::devices::STANDARD_NODES;

use super::mount_point::{self, Missing};
use crate::failure::{During as _, Failure};

const DEV: &str = "/dev";
const KERNEL_MEMORY: &str = "/proc/kcore";
const LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
];

/// The specification's devices, and those of every container.
fn all(linux: &Linux) -> Vec<LinuxDevice> {
    let standard = STANDARD_NODES.map(|(name, major, minor)| {
        let mut device = LinuxDevice::default();
        device.set_path(Path::new(DEV).join(name)).set_typ(LinuxDeviceType::C);
        device.set_major(major).set_minor(minor);
        device
    });
    linux.devices().iter().flatten().cloned().chain(standard).collect()
}

/// Creates the nodes and the usual links, except where the user has mounted something.
pub(super) fn create(root: &MountTree, linux: &Linux) -> Result<(), Failure> {
    let mask = umask(Mode::empty());
    let created = all(linux).iter().try_for_each(|device| {
        create_node(root, device)
            .during(format_args!("error creating device {}", device.path().display()))
    });
    umask(mask);
    created?;
    create_links(root).during("error creating the links in /dev")
}

fn create_node(root: &MountTree, device: &LinuxDevice) -> io::Result<()> {
    let path = device.path();
    let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::EEXIST)?;
    let directory = mount_point::open(root, parent, Missing::Directory)?;
    let kind = if device.typ() == LinuxDeviceType::B { SFlag::S_IFBLK } else { SFlag::S_IFCHR };
    let mode = Mode::from_bits_truncate(device.file_mode().unwrap_or(0o666));
    let numbers = makedev(device.major().unsigned_abs(), device.minor().unsigned_abs());
    let user = device.uid().map(Into::into);
    let group = device.gid().map(Into::into);
    unless_present(
        mknodat(&directory, name, kind, mode, numbers)
            .and_then(|()| fchownat(&directory, name, user, group, AtFlags::AT_SYMLINK_NOFOLLOW)),
    )
}

fn create_links(root: &MountTree) -> io::Result<()> {
    let find = |path| mount_point::open(root, Path::new(path), Missing::Nothing);
    let directory = find(DEV)?;
    let core = find(KERNEL_MEMORY).is_ok().then_some(("core", KERNEL_MEMORY));
    for (name, target) in LINKS.into_iter().chain(core) {
        unless_present(symlinkat(target, &directory, name))?;
    }
    Ok(())
}

fn unless_present(created: nix::Result<()>) -> io::Result<()> {
    match created {
        Err(Errno::EEXIST) => Ok(()),
        created => Ok(created?),
    }
}

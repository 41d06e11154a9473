//! The terminal of a container's first process, which is also its `/dev/console`.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use oci_spec::runtime::Spec;
use swarm_files::mount_tree::{MountTree, Submounts};
use swarm_oci::spec::mounts::has_bound_dev;
use swarm_oci::spec::process::terminal_size;

use super::mount_point::{self, Missing};
use super::mounts::label_option;
use super::rootfs::Rootfs;
use crate::terminal;

const CONSOLE: &str = "/dev/console";

/// Returns the shim's end of a new terminal, and the program's.
pub(super) fn open(spec: &Spec, rootfs: &Rootfs<'_>) -> io::Result<(OwnedFd, OwnedFd)> {
    let size = spec.process().as_ref().and_then(|process| process.console_size());
    let size = size.and_then(|size| terminal_size(Some(&[size.height(), size.width()])));
    let Ok(devpts) = terminal::devpts_of(rootfs.tree()) else {
        // The user's own `/dev` has no terminals, so this one gets no name.
        let label = label_option(rootfs.label());
        let devpts = MountTree::create("devpts", Path::new("devpts"), label.as_slice())?;
        return terminal::open_in(devpts, size);
    };
    let (ours, theirs) = terminal::open_in(devpts, size)?;
    if let Some(console) = find_console(spec, rootfs) {
        MountTree::bind_file(&theirs, Submounts::Excluded)?.attach(&console)?;
    }
    Ok((ours, theirs))
}

/// The mount point of the console. A `/dev` of the host is never changed for it.
fn find_console(spec: &Spec, rootfs: &Rootfs<'_>) -> Option<File> {
    let path = Path::new(CONSOLE);
    let missing = if has_bound_dev(spec) { Missing::Nothing } else { Missing::File };
    let console = mount_point::open(rootfs.tree(), path, missing).ok()?;
    let kind = console.metadata().ok()?.file_type();
    let is_usable = kind.is_file() || kind.is_char_device();
    (is_usable && !rootfs.is_shared(path)).then_some(console)
}

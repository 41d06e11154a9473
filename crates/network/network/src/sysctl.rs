//! The kernel's network settings, in the namespace of the calling thread.
//!
//! Looking up a setting takes longer with every namespace that has used the same procfs, so a change does it only once.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsmount, fsopen};

use crate::{Error, Result};

const ROOT: &str = "/proc/sys/net";

/// Changes a setting such as `ipv4/ip_forward`. If it has the value already, it need not be writable.
pub fn set(name: &str, value: &str) -> Result<()> {
    let path = Path::new(ROOT).join(name);
    match change(&path, value) {
        Err(source) if !has(name, value) => Err(Error::Setting { path, source }),
        _ => Ok(()),
    }
}

/// Like [`set`], but does nothing if the kernel lacks the setting, as a kernel without IPv6 does.
pub fn set_if_present(name: &str, value: &str) -> Result<()> {
    set(name, value).or_else(|error| if exists(name) { Err(error) } else { Ok(()) })
}

/// Turns IPv6 off on a container's link, if the kernel has IPv6. Nearly every container needs this, so it uses a new
/// procfs where it can, which keeps the lookups in the host's fast.
pub fn disable_ipv6_in_container(link: &str) -> Result<()> {
    let name = format!("ipv6/conf/{link}/disable_ipv6");
    let changed = new_procfs().and_then(|proc| {
        change(format!("/proc/self/fd/{}/sys/net/{name}", proc.as_raw_fd()).as_ref(), "1")
    });
    changed.or_else(|_| set_if_present(&name, "1"))
}

/// A procfs that is mounted nowhere, and ends with its descriptor.
fn new_procfs() -> io::Result<OwnedFd> {
    let context = fsopen("proc", FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_create(&context)?;
    Ok(fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())?)
}

/// Writes only a different value, since writing some settings resets others.
fn change(path: &Path, value: &str) -> io::Result<()> {
    let mut file = File::options().read(true).write(true).open(path)?;
    let mut present = String::new();
    file.read_to_string(&mut present)?;
    if present.trim() == value { Ok(()) } else { file.write_all_at(value.as_bytes(), 0) }
}

/// Whether a setting has this value.
pub fn has(name: &str, value: &str) -> bool {
    fs::read_to_string(Path::new(ROOT).join(name)).is_ok_and(|present| present.trim() == value)
}

/// Whether the kernel has a setting.
pub fn exists(name: &str) -> bool {
    Path::new(ROOT).join(name).exists()
}

//! Puts a process under its container's AppArmor profile and SELinux label.
//!
//! The files are opened through a procfs of our own, so no mount or link of a container can take their place.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::{AsRawFd as _, RawFd};

use libcontainer::oci_spec::runtime::Spec;
use pathrs::flags::OpenFlags;
use pathrs::procfs::{ProcfsBase, ProcfsHandle};
use rustix::fs::{XattrFlags, lsetxattr};
use swarm_oci::apparmor::UNCONFINED;
use swarm_oci::selinux::ATTRIBUTE;

/// Makes the next program of this thread, or of its children, run with the specification's SELinux label.
pub(super) fn label_next_program(spec: &Spec) -> io::Result<()> {
    selinux_label(spec).map_or(Ok(()), |label| attribute("exec")?.write_all(label.as_bytes()))
}

/// Labels `/dev/mqueue`. The kernel mounts that file system with the IPC namespace, so no option can label it.
pub(super) fn label_message_queues(spec: &Spec, label: &str) -> io::Result<()> {
    for mount in spec.mounts().iter().flatten() {
        if mount.typ().as_deref() == Some("mqueue") {
            lsetxattr(mount.destination(), ATTRIBUTE, label.as_bytes(), XattrFlags::empty())?;
        }
    }
    Ok(())
}

/// The changes that confine this process itself. Our init needs them, since it executes no program.
#[derive(Default)]
pub(super) struct Transition {
    apparmor: Option<(File, String)>,
    selinux: Option<(File, String)>,
}

impl Transition {
    /// Opens the files, with all capabilities.
    pub(super) fn open(spec: &Spec) -> io::Result<Self> {
        let mut transition = Self::default();
        let profile = spec.process().as_ref().and_then(|own| own.apparmor_profile().as_deref());
        if let Some(profile) = profile.filter(|profile| *profile != UNCONFINED) {
            let file = attribute("apparmor/current")?;
            transition.apparmor = Some((file, format!("changeprofile {profile}")));
        }
        if let Some(label) = selinux_label(spec) {
            transition.selinux = Some((attribute("current")?, label.to_owned()));
        }
        Ok(transition)
    }

    /// The descriptors that must stay open until [`Transition::apply`].
    pub(super) fn descriptors(&self) -> impl Iterator<Item = RawFd> {
        self.apparmor.iter().chain(&self.selinux).map(|(file, _)| file.as_raw_fd())
    }

    pub(super) fn apply(self) -> io::Result<()> {
        if let Some((mut file, command)) = self.apparmor {
            file.write_all(command.as_bytes())?;
        }
        // Debian's policy allows a change of the label only with an exec. The init then keeps the daemon's label. It is
        // not dumpable, so the container can't reach into it, and its program gets the container's label all the same.
        if let Some((mut file, label)) = self.selinux
            && let Err(error) = file.write_all(label.as_bytes())
            && error.kind() != io::ErrorKind::PermissionDenied
        {
            return Err(error);
        }
        Ok(())
    }
}

fn selinux_label(spec: &Spec) -> Option<&str> {
    spec.process().as_ref()?.selinux_label().as_deref()
}

fn attribute(name: &str) -> io::Result<File> {
    let path = format!("attr/{name}");
    let flags = OpenFlags::O_WRONLY | OpenFlags::O_CLOEXEC;
    let file =
        ProcfsHandle::new().and_then(|own| own.open(ProcfsBase::ProcThreadSelf, path, flags));
    file.map_err(io::Error::other)
}

//! Puts a process under its container's AppArmor profile and SELinux label.
//!
//! The files are opened through a procfs of our own, so no mount or link of a container can take their place.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::{AsFd, AsRawFd as _, RawFd};

use oci_spec::runtime::Spec;
use pathrs::flags::OpenFlags;
use pathrs::procfs::{ProcfsBase, ProcfsHandle};
use rustix::fs::{XattrFlags, setxattr};
use swarm_files::root::through_proc;
use swarm_oci::apparmor::UNCONFINED;
use swarm_oci::selinux::ATTRIBUTE;

use super::failure::{During as _, Failure};

/// Makes the next program of this thread, or of its children, run with the specification's profile and label.
pub(super) fn confine_next_program(spec: &Spec) -> Result<(), Failure> {
    let write = |name, text: &str| attribute(name)?.write_all(text.as_bytes());
    if let Some(profile) = apparmor_profile(spec) {
        write("apparmor/exec", &format!("exec {profile}"))
            .during(format_args!("unable to apply AppArmor profile {profile}"))?;
    }
    selinux_label(spec).map_or(Ok(()), |label| write("exec", label)).during("SELinux label")
}

/// Gives an open file an SELinux label. `/proc` must be the host's.
pub(super) fn label_file(file: impl AsFd, label: &str) -> io::Result<()> {
    Ok(setxattr(through_proc(&file.as_fd()), ATTRIBUTE, label.as_bytes(), XattrFlags::empty())?)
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
        if let Some(profile) = apparmor_profile(spec).filter(|profile| *profile != UNCONFINED) {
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

fn apparmor_profile(spec: &Spec) -> Option<&str> {
    spec.process().as_ref()?.apparmor_profile().as_deref().filter(|profile| !profile.is_empty())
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

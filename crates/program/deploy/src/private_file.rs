//! A file for a child process that never has a name, so that no secret stays behind if this process is killed.

use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsRawFd as _;

use nix::sys::memfd::{MFdFlags, memfd_create};

pub(crate) struct PrivateFile(File);

impl PrivateFile {
    pub(crate) fn new(content: &[u8]) -> std::io::Result<Self> {
        let mut file = File::from(memfd_create("swarm-deploy", MFdFlags::MFD_CLOEXEC)?);
        file.write_all(content)?;
        Ok(Self(file))
    }

    /// Only this user's processes can open the path.
    pub(crate) fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }
}

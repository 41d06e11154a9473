//! The point at which a container's first process waits for its shim: after its mounts, and before any hook or program.

use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use crate::sys;

const ARRIVED: &str = "1";

/// Dropping it without a release ends the process.
pub(super) struct ShimEnd(UnixStream);

pub(super) struct ProcessEnd(UnixStream);

pub(super) fn pair() -> io::Result<(ShimEnd, ProcessEnd)> {
    UnixStream::pair().map(|(shim, process)| (ShimEnd(shim), ProcessEnd(process)))
}

impl ShimEnd {
    /// Waits until the process has arrived. Returns our end of its terminal, if it has one.
    pub(super) fn await_process(&self) -> io::Result<Option<OwnedFd>> {
        match sys::receive_file(&self.0, &mut [0; ARRIVED.len()])? {
            (0, _) => Err(killed()),
            (_, terminal) => Ok(terminal),
        }
    }

    pub(super) fn release(mut self, pid: i32) -> io::Result<()> {
        self.0.write_all(&pid.to_ne_bytes()).map_err(|_| killed())
    }
}

impl ProcessEnd {
    /// Hands over the terminal and waits for the release. Returns this process's PID on the host.
    pub(super) fn pass(mut self, terminal: Option<OwnedFd>) -> i32 {
        let arrived = match terminal {
            Some(terminal) => sys::send_file(&self.0, ARRIVED, terminal),
            None => self.0.write_all(ARRIVED.as_bytes()),
        };
        let mut pid = [0; 4];
        if arrived.and_then(|()| self.0.read_exact(&mut pid)).is_err() {
            // The shim has failed, and reports its own cause.
            std::process::exit(1);
        }
        i32::from_ne_bytes(pid)
    }
}

fn killed() -> io::Error {
    io::Error::other("the process was killed before its program began")
}

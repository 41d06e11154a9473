//! Replaces, renames and removes files durably and atomically.
//!
//! Each step is one system call. Tests cut the power between any two steps. A flush holds up no other task, such
//! as the node's heartbeats while it saves a renewed certificate.

use std::fs;
use std::io;
use std::path::Path;

use swarm_base::file::{self, Durability};
use swarm_blocking::aside;

/// Replaces a file. After a crash, either the old or the new content is there.
pub(crate) fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    aside(|| file::replace_in_steps(path, content, mode, Durability::Synced, step))
}

/// Renames a file within its directory. The change is durable on return.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    step()?;
    fs::rename(from, to)?;
    aside(|| file::sync_parent(to))
}

/// Removes a file, if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    step()?;
    file::remove(path)
}

#[cfg(not(test))]
#[expect(clippy::unnecessary_wraps, reason = "steps fail in tests only")]
fn step() -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
fn step() -> io::Result<()> {
    power::step()
}

/// Simulates power cuts in tests.
#[cfg(test)]
pub(crate) mod power {
    use std::cell::Cell;
    use std::io;

    thread_local! {
        /// The remaining steps before the power cut; `None` if there is none.
        static LEFT: Cell<Option<usize>> = const { Cell::new(None) };
    }

    pub(super) fn step() -> io::Result<()> {
        match LEFT.get() {
            Some(0) => Err(io::Error::other("the power is cut")),
            left => {
                LEFT.set(left.map(|left| left - 1));
                Ok(())
            }
        }
    }

    /// Runs `work`, cutting the power after this many steps. Returns whether the power was cut.
    pub(crate) fn cut_after<T>(steps: usize, work: impl FnOnce() -> T) -> bool {
        LEFT.set(Some(steps));
        work();
        LEFT.replace(None) == Some(0)
    }
}

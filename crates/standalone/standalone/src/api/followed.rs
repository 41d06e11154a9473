//! Remembers which commands in containers clients follow through the primary manager, and whether a connection was
//! lost.
//!
//! When its connection ends, `docker exec` assumes that the command has ended and asks for the exit code. It takes a
//! command that is still running for a success. So if the primary was lost, that request is refused once: the command
//! itself may still run.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::EXECS_MAX;
use crate::engine::Cut;

/// Connections by the identifiers of their commands.
#[derive(Debug, Default)]
pub(super) struct Followed(Mutex<BTreeMap<String, Cut>>);

impl Followed {
    /// Records that a client follows the command; the caller marks the returned value if the connection is lost.
    pub(super) fn begin(&self, id: &str) -> Cut {
        let mut followed = self.0.lock();
        if followed.len() >= EXECS_MAX {
            followed.clear();
        }
        let cut = Cut::default();
        followed.insert(id.to_owned(), cut.clone());
        cut
    }

    /// Whether a client's connection was lost and the client has not been told yet.
    pub(super) fn take_cut(&self, id: &str) -> bool {
        let mut followed = self.0.lock();
        let was_cut = followed.get(id).is_some_and(Cut::is_cut);
        if was_cut {
            followed.remove(id);
        }
        was_cut
    }
}

//! The lock of the store's state. The files of removed layers are deleted after it is released, since that can take minutes.

use std::ops::{Deref, DerefMut};

use parking_lot::MutexGuard;
use swarm_files::durable::ScratchDirectory;

use super::store::StoreState;

pub(crate) struct StateGuard<'a> {
    // Fields are dropped in this order.
    state: MutexGuard<'a, StoreState>,
    discarded: Vec<ScratchDirectory>,
}

impl<'a> StateGuard<'a> {
    pub(crate) fn new(state: MutexGuard<'a, StoreState>) -> Self {
        Self { state, discarded: Vec::new() }
    }
}

impl Deref for StateGuard<'_> {
    type Target = StoreState;

    fn deref(&self) -> &StoreState {
        &self.state
    }
}

impl DerefMut for StateGuard<'_> {
    fn deref_mut(&mut self) -> &mut StoreState {
        &mut self.state
    }
}

impl Drop for StateGuard<'_> {
    fn drop(&mut self) {
        self.discarded.append(&mut self.state.discarded);
    }
}

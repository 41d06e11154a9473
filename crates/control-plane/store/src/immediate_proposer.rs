//! A proposer without a log, for tests.

use std::sync::{Arc, OnceLock, Weak};
use std::time::SystemTime;

use crate::proposer::{Proposal, ProposeError, Proposer};
use crate::store::{SharedStore, Store};

/// Commits immediately and stores nothing: for tests of crates that need a store but no log.
#[derive(Debug, Default)]
pub struct ImmediateProposer {
    store: OnceLock<Weak<SharedStore>>,
}

impl ImmediateProposer {
    /// A store that leads and commits every transaction immediately.
    pub fn store() -> Store {
        Self::store_with_clock(SystemTime::now)
    }

    /// Like [`ImmediateProposer::store`], with another clock than the machine's.
    pub fn store_with_clock(clock: fn() -> SystemTime) -> Store {
        let proposer = Arc::new(Self::default());
        let store = Store::with_clock(proposer.clone(), clock);
        // `set` cannot fail: the proposer was created above.
        let _ = proposer.store.set(store.downgrade());
        store.became_leader(0);
        store
    }
}

impl Proposer for ImmediateProposer {
    fn propose(&self, proposal: Proposal) -> Result<(), ProposeError> {
        let store = self.store.get().and_then(Weak::upgrade).map(Store::from_shared);
        store.ok_or(ProposeError::NotLeader)?.committed(proposal.ticket);
        Ok(())
    }
}

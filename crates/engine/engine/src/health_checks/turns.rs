//! Keeps two runs of a container's check apart. Under Docker they never overlap, and a check may rely on that.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use crate::container::ContainerId;

type Turn = tokio::sync::Mutex<()>;

/// The locks of the containers that are being probed.
#[derive(Default)]
pub(super) struct Turns(parking_lot::Mutex<HashMap<ContainerId, Weak<Turn>>>);

impl Turns {
    pub(super) fn of(&self, id: &ContainerId) -> Arc<Turn> {
        let mut turns = self.0.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(id).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(id.clone(), Arc::downgrade(&turn));
        turn
    }
}

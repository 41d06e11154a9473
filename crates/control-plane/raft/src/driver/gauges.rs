//! What a member's handle and its thread share besides the inbox.

use std::sync::atomic::{AtomicU64, AtomicUsize};

/// What the handle and the thread share besides the inbox.
#[derive(Default)]
pub(super) struct Gauges {
    /// Counts leaderships. Entries submitted under an earlier one are dropped, as the state machine was told.
    pub(super) epoch: AtomicU64,
    /// Incoming messages in the inbox.
    pub(super) messages: AtomicUsize,
}

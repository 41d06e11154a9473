//! Sends the findings of `swarm status` to the receivers that `swarm alert add` has stored.
//!
//! | modules | what they do |
//! |---|---|
//! | `tracker` | pure: decides which findings have lasted, and which have ended |
//! | `news` | pure: compares those with what a receiver has been told |
//! | `format` | pure: writes the request for each kind of receiver |
//! | `notifier`, `delivery`, `own_ledgers` | call the receivers, and store what they have accepted |
//!
//! # Invariants
//!
//! - An alert is stored as sent only after its receiver has accepted it. So a new leader loses none, and repeats at most
//!   the last message.
//! - No receiver waits for another one.
//! - No error contains a URL, and no message contains what a container has printed.

mod delivery;
mod format;
mod news;
mod notifier;
mod own_ledgers;
#[cfg(test)]
mod tests;
mod tracker;

pub use delivery::{DeliveryError, send_test};
pub use format::Origin;
pub use notifier::{Notifier, Round};

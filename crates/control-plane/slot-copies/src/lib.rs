//! The data of slots (`swarm.volumes`): which copies exist, which one is current, and how that changes.
//!
//! # Rules
//!
//! 1. A slot has one current copy, on one node. A task starts on that copy, or waits and says why.
//! 2. A move changes the current copy with a single log entry, once the new copy is complete and flushed. Slots that share
//!    a volume move together.
//! 3. Any other change of the current copy needs a user's word about exactly that data, and each word works once. The
//!    label `swarm.volumes.failover` is that word for a standby, once the [`lease`] of the lost node has ended.
//! 4. Data that a change replaces stays on its node as a copy, which a user can make the current one again. A slot never
//!    takes such a copy for its data. The leader removes a copy unasked only if its data exists elsewhere too.
//! 5. A backup reads only the current copy, as of one instant.
//! 6. After a restore of the swarm, a record counts only when the nodes have confirmed or corrected it.
//!
//! The [`leader`] keeps the records and gives each task an order. On a [`node`], that order becomes renames of volumes.
//! The scheduler only asks where a task may run. Pure: no I/O, no clock. SwarmKit has no equivalent.

pub mod leader;
pub mod lease;
pub mod node;
pub mod restore_check;
pub mod shrinkage;

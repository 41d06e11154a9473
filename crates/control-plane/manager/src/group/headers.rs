//! The headers of calls between managers.

/// The sender's address, included in each Raft message. If a member's address changes, the others switch to the new one
/// at once. Its certificate proves its identity.
pub(super) const ADDRESS_HEADER: &str = "swarm-addr";
/// The Raft ID of a manager that still has its log, sent when it reports its address. A manager that asks to join
/// without it has no log and no record of its votes, so it gets a new ID.
pub(super) const RAFT_ID_HEADER: &str = "swarm-raft-id";
/// The Raft ID that a new manager has chosen and has no log for yet. If the answer to its first request is lost, the
/// others recognize it by this ID. In SwarmKit, the leader chooses.
pub(super) const CHOSEN_ID_HEADER: &str = "swarm-chosen-raft-id";
/// Marks the answer to an existing member that asks to join while there is no leader. It confirms the membership and
/// changes nothing.
pub(super) const LEADERLESS_HEADER: &str = "swarm-leaderless";
/// Marks a stream of Raft messages whose sender does not wait for each receipt. Without it, a manager of 0.4.0 would send
/// receipts in advance.
pub(super) const PIPELINED_HEADER: &str = "swarm-pipelined";
/// Marks a request to join from a manager that has chosen its address itself. The leader also tries the caller's address.
pub(super) const DETECTED_HEADER: &str = "swarm-addr-detected";
/// The leader's address, if it could not reach such a manager and got the request through another one. A direct request may
/// show it a better address.
pub(super) const LEADER_ADDRESS_HEADER: &str = "swarm-leader-addr";

//! Collects the logs of tasks from their nodes. It runs on the leader.
//!
//! ```text
//!   client ── SubscribeLogs ──> Registry ──> ListenSubscriptions ──> agents of the tasks' nodes
//!   client <── outbox (bounded) <── PublishLogs <───────────────────────┘
//! ```
//!
//! A subscription without `follow` ends when all its nodes are done. An unreachable node counts as done at once and is
//! listed in the final error, so nothing waits for a dead node. With `follow`, the client gets a line about the missing
//! node instead. After a change of the leader, that line is only sent once the nodes have had time to reconnect. A slow
//! client only slows down the agents that publish to it. Mirrors SwarmKit's `manager/logbroker`.

mod feed;
mod publish;
mod registry;
mod service;
mod subscribe;
mod term;

pub use service::LogBroker;

#[cfg(test)]
mod tests;

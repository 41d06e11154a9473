//! Names of HTTP and gRPC headers that two crates must agree on.

/// Marks a session as one of our agents, which accept short heartbeat periods. Any value counts.
pub const AGENT: &str = "swarm-agent";
/// The passphrase of a backup, in base64.
pub const BACKUP_KEY: &str = "x-swarm-backup-key";

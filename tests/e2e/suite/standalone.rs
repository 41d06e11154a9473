//! Standalone Swarm and Interlock.

pub(crate) mod basics;
mod chaos;
mod concurrent_creates;
mod consul;
mod events;
mod exactly_once;
pub(crate) mod high_availability;
mod images;
mod interlock;
pub(crate) mod lost_engines;
mod messages;
mod networks;
pub(crate) mod own_engines;
mod pending_requests;
mod stores;
mod tls;

/// With `--no-trunc`, makes every version of `docker ps` print a container's name with its node.
const FIRST_NAME: &str = r#"--format={{index (split .Names ",") 0}}"#;

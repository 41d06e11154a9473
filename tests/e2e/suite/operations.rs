//! Running a swarm: its nodes and managers, their failures, and the tools that show them.

mod address_changes;
mod api_socket;
mod cut_off_nodes;
mod daemon_restarts;
mod dashboard;
mod events;
mod failure_detection;
mod full_disks;
mod locking_and_rotation;
mod lost_managers;
pub(crate) mod managers;
mod membership;
mod metrics;
mod package_removal;
pub(crate) mod recovery;
mod rejected_nodes;
mod released_data;
pub(crate) mod remote_access;
mod rough_conditions;
mod shutdown;
mod slow_machines;
mod split_swarms;
mod status;
mod stock_engines;
mod suspended_managers;
mod upgrade;
mod worker_connections;

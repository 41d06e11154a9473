//! Services, their tasks, and stacks.

mod affinity;
mod autoscaling;
mod flags;
mod health_checks;
mod jobs;
mod life_cycle;
mod logs;
mod placement;
mod primaries;
mod privileges;
mod prunes;
mod readiness;
mod rebalance;
mod remote_tasks;
mod restart_backoff;
mod rollbacks;
mod scaling_and_failures;
mod scheduled_jobs;
mod secret_versions;
pub(crate) mod secrets;
mod stacks;
mod start_order;
mod stop_delay;
mod updates;

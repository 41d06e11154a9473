//! Whole lifecycles of services: runs all control loops until they settle, with simulated agents and time.

mod backoff;
mod capacity;
mod cron;
mod deploying;
mod failover;
mod hold;
mod interrupted;
mod jobs;
mod lost_builds;
mod moving;
mod moving_properties;
mod networks;
mod operator;
mod prepull;
mod prepull_properties;
mod properties;
mod proxy;
mod release_history;
mod scale_down;
mod scaler;
mod scaling;
mod start_order;
mod stop_delay;
mod trial;
mod updating;
pub(crate) mod world;

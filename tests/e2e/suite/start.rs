//! Trying the product, and moving to it.

mod demo;
mod deploy;
mod docker_paths;
mod examples;
mod first_cluster;
mod host_setups;
mod live_takeover;
mod public_reports;
mod real_software;
mod setup;
mod takeover;
mod whole_site;

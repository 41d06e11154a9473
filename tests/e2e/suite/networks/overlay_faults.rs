//! Overlay networks, virtual IPs and ingress ports under load and faults.
//!
//! `site` builds the swarm, `load` keeps clients running, and `truth` compares what the clients see with the managers'
//! records. Tests name the public report of Docker's that they cover, if there is one.

#![expect(clippy::print_stdout, reason = "the tests print how many requests they made")]

mod links;
mod load;
mod site;
mod truth;

mod connections;
mod leaks;
mod nights;
mod outages;
mod partitions;
mod paths;
mod redeploys;
mod restarts;
mod sessions;
mod suspensions;
mod updates;

/// Reads a setting of a long run from the environment.
fn setting(name: &str) -> Option<usize> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

//! The executable of the worker; see `worker`. It can be stopped at any time.

use anyhow::Result;
use clap::Parser;
use swarm_voting_app::{server, settings, worker};

#[tokio::main]
async fn main() -> Result<()> {
    let settings = settings::Worker::parse().settings()?;
    settings::log();
    tracing::info!(name = settings.name, queues = settings.redis.len(), "counting votes");
    tokio::select! {
        () = worker::run(settings) => {}
        stopped = server::terminated() => stopped?,
    }
    Ok(())
}

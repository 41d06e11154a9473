//! `swarm dashboard`: serves the pages on loopback, and prints the link to them.

use anyhow::anyhow;
use clap::Args;
use swarm_base::log::{causes, shown};
use swarm_base::terminal;
use swarm_client::EndpointFlags;

use crate::status::ERROR_CHARS_MAX;

#[derive(Debug, Args)]
pub(crate) struct Flags {
    /// Port to listen on, at 127.0.0.1 [default: a free one]
    #[arg(short, long)]
    port: Option<u16>,
    #[command(flatten)]
    daemon: EndpointFlags,
}

pub(crate) fn run(flags: &Flags) -> anyhow::Result<()> {
    let shared = flags.daemon.endpoint()?.share()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let link = swarm_dashboard::start(shared.endpoint().clone(), flags.port).await;
        let link = link.map_err(|error| anyhow!(shown(&causes(&error), ERROR_CHARS_MAX)))?;
        terminal::line(&format!("The dashboard is at {link}"));
        terminal::line(
            "The link gives your rights in the swarm, so keep it to yourself. Press Ctrl-C to stop.",
        );
        Ok(tokio::signal::ctrl_c().await?)
    })
}

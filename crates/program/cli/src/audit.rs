//! `swarm audit`: prints the audit logs of all managers.

use anyhow::bail;
use clap::Args;
use serde::Deserialize as _;
use serde_json::Value;
use swarm_base::log::shown;
use swarm_base::terminal;
use swarm_client::objects::AuditLog;
use swarm_client::{Client, EndpointFlags};

use crate::status::{ERROR_CHARS_MAX, Format};
use crate::table;
use crate::user::explained;

#[derive(Debug, Args)]
#[command(after_help = "Shows the last 1,000 changes and the last 1,000 refusals of each manager.")]
pub(crate) struct Flags {
    /// Output format; json prints one entry on each line
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    daemon: EndpointFlags,
}

pub(crate) fn run(flags: &Flags) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let endpoint = flags.daemon.endpoint()?;
    let answer =
        runtime.block_on(async { Client::connect(&endpoint).await?.get("/swarm/audit").await });
    let answer: Value = answer.map_err(explained)?;
    let log = AuditLog::deserialize(&answer)?;
    match flags.format {
        Format::Json => {
            let entries = answer["Entries"].as_array().into_iter().flatten();
            entries.for_each(|entry| terminal::line(&entry.to_string()));
        }
        Format::Text => table::print(
            ["TIME", "USER", "FROM", "MANAGER", "REQUEST", "OBJECT", "OUTCOME"],
            log.entries.into_iter().map(|it| {
                let outcome = it.outcome();
                [table::time(it.time), it.user, it.from, it.manager, it.request, it.object, outcome]
            }),
        ),
    }
    if !log.gaps.is_empty() {
        bail!(
            "the entries of some managers are missing: {}",
            shown(&log.gaps.join("; "), ERROR_CHARS_MAX)
        );
    }
    Ok(())
}

//! `swarm status`: asks a manager, and prints what is wrong with its swarm.

use std::process::ExitCode;

use clap::{Args, ValueEnum};
use swarm_base::log::shown;
use swarm_base::terminal;
use swarm_client::{Client, EndpointFlags};
use swarm_status::{Health, Report, Snapshot};

/// The exit status if the swarm could not be examined. A wrong command line has the same.
const UNKNOWN: u8 = 2;
pub(crate) const ERROR_CHARS_MAX: usize = 1000;

#[derive(Debug, Args)]
#[command(
    after_help = "Exit status: 0 if the swarm is healthy, 1 if it has problems, 2 if it could not be examined."
)]
pub(crate) struct Flags {
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    daemon: EndpointFlags,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
}

pub(crate) fn run(flags: &Flags) -> ExitCode {
    match print_report(flags) {
        Ok(Health::Healthy) => ExitCode::SUCCESS,
        Ok(Health::Warning | Health::Critical) => ExitCode::FAILURE,
        Err(error) => {
            terminal::error(shown(&format!("{error:#}"), ERROR_CHARS_MAX));
            ExitCode::from(UNKNOWN)
        }
    }
}

fn print_report(flags: &Flags) -> anyhow::Result<Health> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let endpoint = flags.daemon.endpoint()?;
    let snapshot =
        runtime.block_on(async { Snapshot::read(&mut Client::connect(&endpoint).await?).await })?;
    let report = Report::of(&snapshot);
    match flags.format {
        Format::Text => terminal::text(&report.to_string()),
        Format::Json => terminal::line(&serde_json::to_string(&report)?),
    }
    Ok(report.health)
}

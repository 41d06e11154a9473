//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use swarm_base::Span;
use swarm_client::EndpointFlags;

/// The flags of `swarm deploy`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Exit status: 0 if the stack serves, 1 if it was refused or has failed.")]
pub struct Flags {
    /// Compose file; repeatable [default: the one that Compose finds]
    #[arg(short, long = "file", value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Name of the stack [default: the project's name]
    #[arg(short, long, value_name = "NAME")]
    pub(crate) project_name: Option<String>,
    /// File with variables; repeatable [default: .env]
    #[arg(long = "env-file", value_name = "FILE")]
    pub(crate) env_files: Vec<PathBuf>,
    /// Profile to enable; repeatable
    #[arg(long = "profile", value_name = "NAME")]
    pub(crate) profiles: Vec<String>,
    /// Look for newer images in their registries, also for the base images of builds
    #[arg(long)]
    pub(crate) pull: bool,
    /// Print the stack file, without the contents of secrets, and change nothing
    #[arg(long)]
    pub(crate) print: bool,
    /// How long each service may take to start
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
    pub(crate) timeout: Duration,
    /// The command always builds, and never attaches. It accepts these two flags of `docker compose up` for habit's sake.
    #[arg(long = "build", hide = true)]
    _build: bool,
    #[arg(short = 'd', long = "detach", hide = true)]
    _detach: bool,
    #[command(flatten)]
    pub(crate) daemon: EndpointFlags,
}

fn duration(text: &str) -> anyhow::Result<Duration> {
    // The timeouts of Compose and of `swarm takeover` are numbers of seconds.
    let span =
        Span::parse(&text.parse::<u32>().map_or(text.to_owned(), |seconds| format!("{seconds}s")))?;
    anyhow::ensure!(!span.is_negative && !span.length.is_zero(), "the duration must be positive");
    Ok(span.length)
}

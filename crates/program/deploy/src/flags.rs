//! The command lines of `swarm deploy`, `swarm releases` and `swarm rollback`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use swarm_base::Span;
use swarm_client::EndpointFlags;

/// The flags of `swarm deploy`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Exit status: 0 if the stack serves, 1 if it was refused or has failed.")]
pub struct Flags {
    /// Deploy only these services, and those that they depend on
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
    #[command(flatten)]
    pub(crate) project: ProjectFlags,
    /// Leave out the services that the named ones depend on
    #[arg(long, requires = "services")]
    pub(crate) no_deps: bool,
    /// Look for newer images in their registries, also for the base images of builds
    #[arg(long)]
    pub(crate) pull: bool,
    /// Remove the stack's services that the file no longer has; their volumes stay
    #[arg(long, alias = "remove-orphans")]
    pub(crate) prune: bool,
    /// Print the stack file, without the contents of secrets, and change nothing
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) print: bool,
    #[command(flatten)]
    pub(crate) release: ReleaseFlags,
    /// Build also the services whose "image" is published in a registry
    #[arg(long)]
    pub(crate) build: bool,
    /// The command never attaches. It accepts this flag of `docker compose up` for habit's sake.
    #[arg(short = 'd', long = "detach", hide = true)]
    _detach: bool,
    #[command(flatten)]
    pub(crate) daemon: EndpointFlags,
}

/// The flags of `swarm releases`.
#[derive(Debug, clap::Args)]
pub struct HistoryFlags {
    /// Show what this release has done to each service
    #[arg(value_name = "NUMBER", value_parser = number)]
    pub(crate) number: Option<u64>,
    #[command(flatten)]
    pub(crate) project: ProjectFlags,
    #[command(flatten)]
    pub(crate) daemon: EndpointFlags,
}

/// The flags of `swarm rollback`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Exit status: 0 if the stack serves, 1 if the rollback was refused or has failed."
)]
pub struct RollbackFlags {
    /// Release to return to [default: the one before the present version]
    #[arg(value_name = "NUMBER", value_parser = number)]
    pub(crate) number: Option<u64>,
    #[command(flatten)]
    pub(crate) project: ProjectFlags,
    #[command(flatten)]
    pub(crate) release: ReleaseFlags,
    #[command(flatten)]
    pub(crate) daemon: EndpointFlags,
}

/// The flags that lead Compose to a project.
#[derive(Debug, Clone, clap::Args)]
pub struct ProjectFlags {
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
}

/// The flags of any command that makes a release.
#[derive(Debug, clap::Args)]
pub(crate) struct ReleaseFlags {
    /// Say what would change, and change no service
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// How long each service may take to start
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
    pub(crate) timeout: Duration,
}

fn number(text: &str) -> anyhow::Result<u64> {
    let number = text.parse().ok().filter(|number| *number > 0);
    number.context("expected the number of a release, as \"swarm releases\" shows it")
}

fn duration(text: &str) -> anyhow::Result<Duration> {
    // The timeouts of Compose and of `swarm takeover` are numbers of seconds.
    let span =
        Span::parse(&text.parse::<u32>().map_or(text.to_owned(), |seconds| format!("{seconds}s")))?;
    anyhow::ensure!(!span.is_negative && !span.length.is_zero(), "the duration must be positive");
    Ok(span.length)
}

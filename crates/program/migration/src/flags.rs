//! The flags of `swarm takeover`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use swarm_client::EndpointFlags;
use swarm_daemon::{DATA_ROOT, DEFAULT_SOCKET, EXEC_ROOT};
use swarm_takeover::Options;

const DOCKERS_ROOT: &str = "/var/lib/docker";
pub(crate) const DOCKERS_SOCKET: &str = "/var/run/docker.sock";
/// Where the containerd of Docker's packages keeps its data.
const CONTAINERDS_ROOT: &str = "/var/lib/containerd";

/// The flags of `swarm takeover`.
#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Root directory of dockerd's data
    #[arg(long, value_name = "path", default_value = DOCKERS_ROOT)]
    pub(crate) from: PathBuf,
    /// Root directory of containerd's data, if dockerd kept its images there
    #[arg(long, value_name = "path")]
    pub(crate) containerd_root: Option<PathBuf>,
    /// Root directory of the daemon's data
    #[arg(long, value_name = "path", default_value = DATA_ROOT)]
    pub(crate) data_root: PathBuf,
    /// Copy the files of images instead of sharing them with dockerd by hard links
    #[arg(long)]
    pub(crate) copy_layers: bool,
    /// Go on even if the free space seems too small
    #[arg(long)]
    pub(crate) ignore_space: bool,
    /// Only show the plan
    #[arg(long, conflicts_with = "yes")]
    pub(crate) dry_run: bool,
    /// Do not ask before moving
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Take over a node of a running swarm: move its tasks away, replace dockerd, and bring the node back
    #[arg(long)]
    pub(crate) swarm: bool,
    /// Give the node back to dockerd, or abandon a takeover that has not finished
    #[arg(long, requires = "swarm")]
    pub(crate) undo: bool,
    /// Socket of dockerd
    #[arg(long, value_name = "path", default_value = DOCKERS_SOCKET, requires = "swarm")]
    pub(crate) docker_socket: PathBuf,
    /// Socket of the daemon
    #[arg(long, value_name = "path", default_value = DEFAULT_SOCKET, requires = "swarm")]
    pub(crate) socket: PathBuf,
    /// Root directory of the daemon's state until the next boot
    #[arg(long, value_name = "path", default_value = EXEC_ROOT, requires = "swarm")]
    pub(crate) exec_root: PathBuf,
    #[command(
        flatten,
        next_help_heading = "On a worker, with --swarm: a manager that moves the tasks away"
    )]
    pub(crate) manager: EndpointFlags,
}

impl Flags {
    pub(crate) fn options(&self) -> anyhow::Result<Options> {
        let data_root = std::path::absolute(&self.data_root)?;
        let from = self.from.canonicalize().with_context(|| self.from.display().to_string())?;
        // Before anything is created there.
        if data_root
            .ancestors()
            .any(|directory| directory.canonicalize().is_ok_and(|real| real == from))
        {
            bail!("--data-root must be outside of {}", from.display());
        }
        let is_packaged = self.from == Path::new(DOCKERS_ROOT) && !from.join("containerd").exists();
        let of_package = || is_packaged.then(|| CONTAINERDS_ROOT.into());
        let containerd_root = self.containerd_root.clone().or_else(of_package);
        Ok(Options {
            from,
            containerd_root,
            data_root,
            copies_layers: self.copy_layers,
            moves_membership: self.swarm,
        })
    }
}

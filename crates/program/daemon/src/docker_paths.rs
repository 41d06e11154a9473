//! `--docker-paths`: provides dockerd's socket and volume directory, which containers such as Traefik and Portainer
//! mount by their paths.
//!
//! The paths are only borrowed. A dockerd that followed the link would treat our volumes as its own, so both paths are
//! given back at the first sign of one, and when the daemon stops.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe::Receiver;
use tracing::{info, warn};

use super::flags::Flags;
use super::listen::{self, Bound, SocketFile};

const SOCKET: &str = "/var/run/docker.sock";
const PIDFILE: &str = "/var/run/docker.pid";
/// The link that `systemctl mask` creates.
const UNIT: &str = "/etc/systemd/system/docker.service";
const ROOT: &str = "/var/lib/docker";
const VOLUMES: &str = "/var/lib/docker/volumes";
const GROUP: &str = "docker";
/// Where dockerd is looked for, whatever `PATH` the daemon has.
const EXECUTABLES: [&str; 5] = [
    "/usr/bin/dockerd",
    "/usr/sbin/dockerd",
    "/usr/local/bin/dockerd",
    "/usr/local/sbin/dockerd",
    "/snap/docker/current/bin/dockerd",
];
/// How often to look for dockerd. One that starts in between is noticed at once, since it writes to [`ROOT`] before it
/// opens its volumes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The paths that this daemon holds. Dropping them gives them back.
pub(crate) struct DockerPaths {
    /// `None` if `--host` names the socket too.
    _socket: Option<SocketFile>,
    link: Option<VolumesLink>,
}

/// The link to our volumes. Removed on drop.
struct VolumesLink {
    target: PathBuf,
    /// Becomes readable when something is created beside the link.
    changes: Receiver,
}

impl DockerPaths {
    /// Takes the paths that are free, if the flags ask for it. The daemon works without them, so failures are only
    /// logged.
    pub(crate) async fn take(flags: &Flags, bound: &mut Bound) -> Option<Self> {
        let volumes = std::path::absolute(flags.data_root.join("volumes")).ok()?;
        // A daemon that was killed has left its link.
        remove_link(&volumes);
        if !flags.docker_paths {
            return None;
        }
        if let Some(found) = find_dockerd() {
            info!(found, "leaving {SOCKET} and {VOLUMES} to dockerd");
            return None;
        }
        let socket = bind(flags, bound)
            .await
            .inspect_err(|error| warn!("not providing {SOCKET} and {VOLUMES}: {error:#}"))
            .ok()?;
        let link = VolumesLink::create(volumes)
            .inspect_err(|error| warn!("not providing {VOLUMES}: {error:#}"))
            .ok();
        Some(Self { _socket: socket, link })
    }

    /// Holds the paths until a dockerd is installed or started.
    pub(crate) async fn hold(mut self) {
        while find_dockerd().is_none() {
            let Some(link) = &mut self.link else {
                tokio::time::sleep(CHECK_INTERVAL).await;
                continue;
            };
            if tokio::time::timeout(CHECK_INTERVAL, link.sees_dockerd()).await.is_ok() {
                self.link = None;
                warn!("removed the link {VOLUMES}, since a dockerd uses {ROOT}");
            }
        }
        warn!("leaving {SOCKET} and {VOLUMES} to the dockerd that has appeared");
    }
}

impl VolumesLink {
    fn create(target: PathBuf) -> anyhow::Result<Self> {
        ensure!(!has_dockerd_data(), "{ROOT} holds the data of a dockerd");
        DirBuilder::new().recursive(true).mode(0o710).create(ROOT)?;
        let changes = watch_root().with_context(|| format!("watching {ROOT}"))?;
        symlink(&target, VOLUMES)?;
        Ok(Self { target, changes })
    }

    /// Waits until a dockerd begins to set up its data root.
    async fn sees_dockerd(&mut self) {
        let mut events = [0; 4096];
        while !has_dockerd_data() && self.changes.read(&mut events).await.is_ok() {}
    }
}

impl Drop for VolumesLink {
    fn drop(&mut self) {
        remove_link(&self.target);
    }
}

async fn bind(flags: &Flags, bound: &mut Bound) -> anyhow::Result<Option<SocketFile>> {
    let path = Path::new(SOCKET);
    if bound.files.iter().any(|file| file.is_at(path).unwrap_or_default()) {
        return Ok(None);
    }
    let group = listen::group(flags.group.as_deref().unwrap_or(GROUP))
        .inspect_err(|error| info!("only root can use {SOCKET}: {error}"))
        .ok();
    let (listener, file) = listen::unix(path, group, &flags.exec_root).await?;
    bound.add_unix(path, listener)?;
    info!(host = %format_args!("unix://{SOCKET}"), "API is listening");
    Ok(Some(file))
}

/// A file that shows that dockerd runs, or is installed and not masked.
fn find_dockerd() -> Option<&'static str> {
    let is_masked = fs::read_link(UNIT).is_ok_and(|target| target == Path::new("/dev/null"));
    EXECUTABLES
        .into_iter()
        .filter(|_| !is_masked)
        .chain([PIDFILE])
        .find(|path| Path::new(path).exists())
}

/// Looks for the directories that dockerd creates first. Others prove nothing: a log collector that binds
/// `/var/lib/docker/containers` creates that one.
fn has_dockerd_data() -> bool {
    ["containerd", "tmp", "runtimes", "image"]
        .iter()
        .any(|name| Path::new(ROOT).join(name).exists())
}

fn watch_root() -> io::Result<Receiver> {
    let changes = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
    changes.add_watch(ROOT, AddWatchFlags::IN_CREATE)?;
    // It reads like a pipe.
    Receiver::from_owned_fd_unchecked(changes.into())
}

/// Removes the link if it leads to these volumes. Its directory stays, since a dockerd may be about to use it.
fn remove_link(volumes: &Path) {
    if fs::read_link(VOLUMES).is_ok_and(|target| target == volumes)
        && let Err(error) = fs::remove_file(VOLUMES)
    {
        warn!(%error, "removing the link {VOLUMES} failed");
    }
}

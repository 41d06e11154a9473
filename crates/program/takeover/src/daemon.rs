//! One of the two daemons on this machine: finds, starts, stops and unlocks it.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::PeerCredentials;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_ca::UnlockKey;
use swarm_client::Endpoint;
use swarm_client::objects::{Info, Membership};
use swarm_daemon::{DEFAULT_SOCKET, RootLock};
use swarm_dockerd_data::{Options, Side, is_dockerd_stopped};
use swarm_proto::Phrase;

use crate::Flags;
use crate::api::{Api, PATIENCE, until};
use crate::dialog::{ask, say};
use crate::flags::DOCKERS_SOCKET;

/// The unit of dockerd's socket, which some installations lack.
const SOCKET_UNIT: &str = "docker.socket";

/// Who starts the daemons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Starter {
    Systemd,
    User,
}

pub(crate) struct Daemon {
    pub(crate) side: Side,
    pub(crate) socket: PathBuf,
    pub(crate) api: Api,
    /// The time limit for the daemon's start, and again for its return to the swarm.
    timeout: Duration,
}

/// How messages name a daemon.
pub(crate) fn name(side: Side) -> &'static str {
    match side {
        Side::Dockerd => "dockerd",
        Side::Ours => "swarm daemon",
    }
}

impl Daemon {
    pub(crate) fn new(side: Side, flags: &Flags) -> anyhow::Result<Self> {
        let socket = std::path::absolute(if side == Side::Dockerd {
            &flags.docker_socket
        } else {
            &flags.socket
        })?;
        Ok(Self {
            side,
            api: Api::new(Endpoint::unix(&socket)?)?,
            socket,
            timeout: flags.timeout(),
        })
    }

    /// `None` if this daemon does not run, even if the other daemon answers on the socket.
    pub(crate) fn info(&mut self) -> anyhow::Result<Option<Info>> {
        match self.api.get::<Info>("/info") {
            Err(swarm_client::Error::Connect { .. }) => Ok(None),
            answer => Ok(Some(answer?).filter(|info| {
                info.product_license.starts_with("swarm ") == (self.side == Side::Ours)
            })),
        }
    }

    /// Whether the daemon has stopped completely, and is neither starting nor shutting down.
    pub(crate) fn is_stopped(&self, options: &Options) -> bool {
        match self.side {
            Side::Dockerd => is_dockerd_stopped(&options.from),
            Side::Ours => RootLock::for_command(&options.data_root).is_ok(),
        }
    }

    /// Who starts the daemon. The packaged units use the default sockets, so any other socket means the user.
    pub(crate) fn starter(&self) -> Starter {
        let is_default =
            [DOCKERS_SOCKET, DEFAULT_SOCKET].map(Path::new).contains(&self.socket.as_path());
        if is_default && systemctl(&["is-active", self.unit()]).is_ok() {
            Starter::Systemd
        } else {
            Starter::User
        }
    }

    pub(crate) fn has_unit(&self) -> bool {
        systemctl(&["list-unit-files", self.unit()]).is_ok()
    }

    /// Stops the daemon, also for later boots.
    pub(crate) fn stop(&mut self, starter: Starter) -> anyhow::Result<()> {
        if starter == Starter::Systemd {
            // A reload of systemd would delay the stop by seconds on a slow machine, while clients wait.
            if self.side == Side::Dockerd {
                // The socket unit would start dockerd again for the next client. The unit may not exist.
                let _ = systemctl(&["disable", "--no-reload", "--now", SOCKET_UNIT]);
            }
            systemctl(&["disable", "--no-reload", "--now", self.unit()])?;
            // Docker's unit allows only three starts in a minute.
            let _ = systemctl(&["reset-failed", self.unit()]);
            // An upgrade of Docker's package would start dockerd again. A unit file in /etc can't be masked.
            if self.side == Side::Dockerd
                && let Err(error) = systemctl(&["mask", SOCKET_UNIT, self.unit()])
            {
                say(&format!("warning: {error:#}"));
            }
        }
        if self.info()?.is_none() {
            return Ok(());
        }
        let process = getsockopt(&UnixStream::connect(&self.socket)?, PeerCredentials)?.pid();
        ensure!(
            process > 1,
            "can't find the process of {}: stop it, and run the command again",
            name(self.side)
        );
        kill(Pid::from_raw(process), Signal::SIGTERM)?;
        until(&format!("the end of {}", name(self.side)), PATIENCE, || {
            // A process that has ended has no executable, even if its parent has not noticed.
            Ok(std::fs::read_link(format!("/proc/{process}/exe")).is_err())
        })
    }

    /// Starts the daemon, also for later boots, and waits for its API.
    pub(crate) fn start(&mut self, starter: Starter) -> anyhow::Result<()> {
        let name = name(self.side);
        if starter == Starter::Systemd {
            if self.side == Side::Dockerd {
                systemctl(&["unmask", SOCKET_UNIT, self.unit()])?;
                // The socket unit may not exist.
                let _ = systemctl(&["enable", "--now", SOCKET_UNIT]);
            }
            // The units have no limit for their start.
            let (sender, started) = std::sync::mpsc::channel();
            let unit = self.unit();
            std::thread::spawn(move || sender.send(systemctl(&["enable", "--now", unit])));
            started
                .recv_timeout(self.timeout)
                .map_err(|_| anyhow!("systemd has not started {unit} in time"))??;
        } else if self.info()?.is_none() {
            say(&format!("Start {name} now. Waiting for {}", self.socket.display()));
        }
        let limit = if starter == Starter::User { self.timeout } else { self.timeout / 5 };
        until(&format!("the start of {name}"), limit, || Ok(self.info()?.is_some()))
    }

    /// Waits until the daemon works for its swarm. A locked manager gets the key, or else the user is asked for it.
    pub(crate) fn await_membership(&mut self, key: &mut Option<UnlockKey>) -> anyhow::Result<()> {
        let what = format!("the return of {} to the swarm", name(self.side));
        let mut state = Membership::Pending;
        let timeout = self.timeout;
        let mut await_state = |api: &mut Api, wanted: &[Membership]| {
            until(&what, timeout, || {
                let swarm = api.get::<Info>("/info")?.swarm;
                state = swarm.local_node_state;
                ensure!(wanted.contains(&state) || swarm.error.is_empty(), swarm.error);
                Ok(wanted.contains(&state))
            })
            .map(|()| state)
        };
        if await_state(&mut self.api, &[Membership::Active, Membership::Locked])?
            == Membership::Locked
        {
            let body = json!({ "UnlockKey": unlock_key(key)?.to_string() });
            self.api.post("/swarm/unlock", Some(&body)).context("unlocking the manager")?;
            await_state(&mut self.api, &[Membership::Active])?;
        }
        Ok(())
    }

    /// An unlock tells dockerd's network controller that the node leaves, and then that it joins. If the controller
    /// handles the two in the other order, it rejects every task with an overlay network until dockerd restarts.
    pub(crate) fn refuses_swarm_networks(&mut self) -> bool {
        // A healthy dockerd gets as far as the invalid name, so no network is ever created.
        let probe = json!({ "Name": "probe of swarm takeover", "Scope": "swarm" });
        self.side == Side::Dockerd
            && matches!(
                self.api.post("/networks/create", Some(&probe)),
                Err(swarm_client::Error::Refused { message, .. }) if Phrase::NotActive.is_in(&message)
            )
    }

    /// The key of a manager that runs; `None` if the swarm is not locked.
    pub(crate) fn read_unlock_key(&mut self) -> Option<UnlockKey> {
        self.api.get::<Value>("/swarm/unlockkey").ok()?["UnlockKey"].as_str()?.parse().ok()
    }

    fn unit(&self) -> &'static str {
        match self.side {
            Side::Dockerd => "docker.service",
            Side::Ours => "swarm.service",
        }
    }
}

/// The known key, or the one that the user enters.
pub(crate) fn unlock_key(known: &mut Option<UnlockKey>) -> anyhow::Result<UnlockKey> {
    if let Some(key) = known {
        return Ok(key.clone());
    }
    let Ok(key) = ask("Please enter unlock key: ")?.parse::<UnlockKey>() else {
        bail!("the manager is locked, and that is not an unlock key");
    };
    Ok(known.insert(key).clone())
}

pub(crate) fn systemctl(arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("systemctl").args(arguments).output().context("running systemctl")?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "systemctl {}: {}", arguments.join(" "), said.trim());
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

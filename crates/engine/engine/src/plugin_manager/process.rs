//! Runs a managed plugin under a shim, as a container that no list shows, and starts it again when it ends.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_base::Backoff;
use swarm_base::error::{Error, Result, io};
use swarm_files::root::{Root, through_proc};
use tokio::net::UnixStream;
use tokio_util::sync::CancellationToken;

use super::unlisted::{Run, Unlisted};
use super::{PluginManager, sandbox};
use crate::plugin::client::open_socket;
use crate::plugin::store::Managed;
use crate::plugin::supervisor::{START_MAX, Supervisor};

/// How long a plugin has between SIGTERM and SIGKILL, as in Docker.
const STOP_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The delay before a restart. It doubles, so a plugin that always fails costs little.
const RESTART_DELAY_FIRST: Duration = Duration::from_millis(100);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(30);

impl Supervisor {
    /// Supervises a run. Without one, it adopts the run of an earlier daemon or starts the plugin.
    pub(super) fn start(manager: &PluginManager, plugin: &Arc<Managed>, run: Option<Run>) -> Self {
        let stop = CancellationToken::new();
        // The last daemon may have died while it enabled or disabled the plugin.
        if !plugin.read(|record| record.is_enabled) {
            stop.cancel();
        }
        let task = tokio::spawn(supervise(manager.clone(), plugin.clone(), run, stop.clone()));
        Self { stop, task }
    }

    /// Stops the plugin and waits for its end.
    pub(super) async fn stop(self) {
        self.stop.cancel();
        let _ = self.task.await;
    }
}

async fn supervise(
    manager: PluginManager,
    plugin: Arc<Managed>,
    run: Option<Run>,
    stop: CancellationToken,
) {
    let mut current = match run {
        Some(run) => Some(run),
        None => plugin.unlisted(&manager).adopt().await,
    };
    let mut backoff = Backoff::new(RESTART_DELAY_FIRST, RESTART_DELAY_MAX);
    let mut is_restart = false;
    loop {
        if let Some(mut run) = current.take() {
            let began = Instant::now();
            let serve = async {
                plugin.await_socket(&mut run).await?;
                plugin.is_ready.send_replace(true);
                if is_restart {
                    manager.log_plugins.resume_logging(&plugin.endpoint()).await;
                }
                Err(plugin.ended(run.end().await))
            };
            let served: Option<Result<()>> = stop.run_until_cancelled(serve).await;
            plugin.is_ready.send_replace(false);
            if let Some(Err(error)) = served {
                tracing::warn!(plugin = plugin.name, %error, "starting the plugin again");
            }
            run.stop(STOP_MAX).await;
            if began.elapsed() > RESTART_DELAY_MAX {
                backoff.reset();
            }
        }
        if stop.run_until_cancelled(tokio::time::sleep(backoff.next_delay())).await.is_none() {
            return;
        }
        match plugin.launch(&manager).await {
            Ok(run) => (current, is_restart) = (Some(run), true),
            Err(error) => tracing::error!(plugin = plugin.name, %error, "the plugin can't start"),
        }
    }
}

impl Managed {
    /// Starts the plugin and waits until it listens. After an error it does not run.
    pub(super) async fn start(&self, manager: &PluginManager) -> Result<Run> {
        let mut run = self.launch(manager).await?;
        if let Err(error) = self.await_socket(&mut run).await {
            run.stop(Duration::ZERO).await;
            return Err(error);
        }
        Ok(run)
    }

    fn unlisted(&self, manager: &PluginManager) -> Unlisted {
        Unlisted {
            machine: manager.machine.clone(),
            bundles: manager.bundles.clone(),
            id: self.id.clone(),
            directory: self.directory.clone(),
            bundle: self.exec_directory.join("bundle"),
        }
    }

    async fn launch(&self, manager: &PluginManager) -> Result<Run> {
        let record = self.record();
        if record.config.interface.socket.is_empty() {
            return Err(Error::invalid("the plugin's config names no socket"));
        }
        for name in ["run", "logging"] {
            let directory = self.exec_directory.join(name);
            let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
            made.map_err(io(directory.display()))?;
        }
        // The socket of the last run would keep the plugin from listening.
        let _ = Root::open(&self.socket_root())
            .and_then(|root| root.remove_file(Path::new(&record.config.interface.socket)));
        let (config, host, mounts) = sandbox::prepare(self, &record)?;
        self.unlisted(manager).start(&self.content().join("rootfs"), config, host, mounts).await
    }

    async fn await_socket(&self, run: &mut Run) -> Result<()> {
        let socket = self.socket();
        let listening = async {
            while !accepts(&socket, &self.socket_root()).await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            code = run.end() => Err(self.ended(code)),
            listening = tokio::time::timeout(START_MAX, listening) => listening.map_err(|_| {
                Error::system(format!("dial unix {}: the plugin does not listen", socket.display()))
            }),
        }
    }

    fn ended(&self, exit_code: i32) -> Error {
        let log = self.directory.join(format!("{}-json.log", self.id));
        let log = log.display();
        Error::system(format!("the plugin exited with code {exit_code}; its output is in {log}"))
    }
}

async fn accepts(socket: &Path, root: &Path) -> bool {
    let Ok(socket) = open_socket(socket, Some(root)) else { return false };
    UnixStream::connect(through_proc(&socket)).await.is_ok()
}

//! Notices that a log plugin which somebody else runs has started again, and hands it the pipes of running containers.
//!
//! A new process makes a new socket. A note beside each pipe names the socket that was told about it, so this also
//! works across a restart of the daemon.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::client::{Endpoint, Failure};
use super::config::Kind;
use super::logs::{announce, log_plugin};
use crate::container::Record;
use crate::engine::Engine;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a plugin that hangs may delay the others.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

impl Engine {
    /// Starts the task that looks at the sockets. It sleeps while no container logs to one.
    pub(crate) fn watch_log_sockets(&self) {
        let inner = Arc::downgrade(&self.inner);
        let started = self.plugins().log_started.clone();
        tokio::spawn(async move {
            while let Some(engine) = inner.upgrade().map(|inner| Self { inner }) {
                let records = engine.socket_loggers();
                join_all(records.iter().map(|record| engine.tell_new_socket(record))).await;
                // A container that is starting has its pipe, but does not run yet.
                let is_idle = records.is_empty() && engine.plugins().log_pipes.lock().is_empty();
                drop((engine, records));
                if is_idle {
                    started.notified().await
                } else {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
            }
        });
    }

    /// The running containers whose log plugin is not managed.
    fn socket_loggers(&self) -> Vec<Record> {
        let wanted = |record: &Record| {
            let driver = log_plugin(&record.host).filter(|_| record.is_running())?;
            self.plugins().resolve(driver).is_err().then(|| record.clone())
        };
        self.containers().iter().filter_map(|container| container.read(wanted)).collect()
    }

    async fn tell_new_socket(&self, record: &Record) -> Option<()> {
        let pipe = self.plugins().log_pipe(record);
        let told = fs::read_to_string(note(&pipe)).ok()?;
        let lookup = self.plugins().find(log_plugin(&record.host)?, Kind::Log);
        let plugin = tokio::time::timeout(LOOKUP_MAX, lookup).await.ok()?.ok()?;
        let socket = identity(&plugin).filter(|socket| *socket != told)?;
        match announce(&plugin, record, &pipe).await {
            Err(Failure::Unreachable(_)) => return None,
            Err(error) => {
                tracing::warn!(container.id = %record.id, %error, "resuming the log failed")
            }
            Ok(()) => {}
        }
        fs::write(note(&pipe), socket).ok()
    }
}

/// Records which socket is told about a pipe.
pub(super) fn remember(plugin: &Endpoint, pipe: &Path) {
    if let Some(socket) = identity(plugin)
        && let Err(error) = fs::write(note(pipe), socket)
    {
        tracing::warn!(plugin = plugin.name(), %error, "a restart of the plugin will go unnoticed");
    }
}

/// Reverts [`remember`].
pub(super) fn forget(pipe: &Path) {
    let _ = fs::remove_file(note(pipe));
}

/// What tells a socket from earlier ones at its path; none for a plugin that is managed or listens on TCP.
fn identity(plugin: &Endpoint) -> Option<String> {
    let status = fs::metadata(plugin.socket().filter(|_| plugin.directories.is_empty())?).ok()?;
    Some(format!("{} {} {}", status.ino(), status.mtime(), status.mtime_nsec()))
}

fn note(pipe: &Path) -> PathBuf {
    pipe.with_extension("told")
}

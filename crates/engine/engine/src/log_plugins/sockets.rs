//! Notices that a log plugin which somebody else runs has started again, and hands it the pipes of running containers.
//!
//! A new process makes a new socket. A note beside each pipe names the socket that was told about it, so this also
//! works across a restart of the daemon.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::socket_notes::{identity, note};
use super::{LogPlugins, announce};
use crate::container::Record;
use crate::container::logs::log_config::log_plugin;
use crate::plugin::client::Failure;
use crate::plugin::config::Kind;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a plugin that hangs may delay the others.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

impl LogPlugins {
    /// Starts the task that looks at the sockets. It sleeps while no container logs to one.
    pub(crate) fn watch_sockets(self: &Arc<Self>) {
        let weak = Arc::downgrade(self);
        let started = self.started.clone();
        tokio::spawn(async move {
            while let Some(log_plugins) = weak.upgrade() {
                let records = log_plugins.socket_loggers();
                join_all(records.iter().map(|record| log_plugins.tell_new_socket(record))).await;
                // A container that is starting has its pipe, but does not run yet.
                let is_idle = records.is_empty() && log_plugins.pipes.lock().is_empty();
                drop((log_plugins, records));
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
            self.plugins.resolve(driver).is_err().then(|| record.clone())
        };
        self.containers.all().iter().filter_map(|container| container.read(wanted)).collect()
    }

    async fn tell_new_socket(&self, record: &Record) -> Option<()> {
        let driver = log_plugin(&record.host)?;
        let pipe = self.plugins.log_pipe(driver, &record.id);
        let told = fs::read_to_string(note(&pipe)).ok()?;
        let lookup = self.plugins.find(driver, Kind::Log);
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

//! Notices that a log plugin which somebody else runs has started again, and hands it the pipes of running containers.
//!
//! A new process makes a new socket. A note beside each pipe names the socket that was told about it, so this also
//! works across a restart of the daemon.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::client::Failure;
use super::config::Kind;
use super::logs::announce;
use crate::container::Record;
use crate::container::logs::log_config::log_plugin;
use crate::engine::Engine;
use crate::plugin::socket_notes::{identity, note};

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

//! Stops all containers because the machine shuts down. Restart policies apply at the next boot.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::join_all;

use super::{Container, Record};
use crate::StopOptions;
use crate::engine::Engine;
use crate::error::{Error, ErrorClass, Result};

impl Engine {
    /// Refuses to start containers from now on.
    pub fn begin_shutdown(&self) {
        self.inner.is_shutting_down.store(true, Ordering::SeqCst);
    }

    /// Stops all containers at once, each as `docker stop` does, and then the plugins that they may have needed.
    /// [`Engine::begin_shutdown`] must come first.
    pub async fn stop_all(&self) {
        let containers = self.containers();
        join_all(containers.iter().map(|container| self.stop_for_shutdown(container))).await;
        self.stop_plugins().await;
    }

    /// Whether the container's last run ended because the machine shut down.
    pub fn was_stopped_by_shutdown(&self, reference: &str) -> bool {
        let container = self.container(reference);
        container.is_ok_and(|container| container.read(|record| record.state.stopped_by_shutdown))
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.inner.is_shutting_down.load(Ordering::SeqCst)
    }

    pub(super) fn check_not_shutting_down(&self) -> Result<()> {
        if self.is_shutting_down() {
            return Err(Error::new(ErrorClass::Unavailable, "the machine is shutting down"));
        }
        Ok(())
    }

    async fn stop_for_shutdown(&self, container: &Arc<Container>) {
        // Wait for a start that is in progress.
        drop(container.operation.lock().await);
        if !container.read(Record::is_running) {
            return;
        }
        // The daemon may be killed before it sees the container's end.
        container.update_or_retry(false, |record| record.state.stopped_by_shutdown = true);
        match self.stop_running(container, &StopOptions::default()).await {
            Ok(()) => container.publish(&self.inner.events, "stop", &[]),
            Err(error) => tracing::error!(container.id = %container.id, %error, "stopping failed"),
        }
    }
}

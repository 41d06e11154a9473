//! Stops all containers because the machine shuts down. Restart policies apply at the next boot.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::join_all;

use super::stop::StopOptions;
use crate::container::{Container, Record};
use crate::engine::Engine;

impl Engine {
    /// Refuses to start containers from now on.
    pub fn begin_shutdown(&self) {
        self.inner.is_shutting_down.store(true, Ordering::SeqCst);
    }

    /// Stops all containers at once, each as `docker stop` does, and then the plugins that they may have needed.
    /// `after_tasks` runs as soon as the swarm's tasks have stopped. [`Engine::begin_shutdown`] must come first.
    pub async fn stop_all(&self, after_tasks: impl Future<Output = ()>) {
        let is_task = |container: &Arc<Container>| container.read(Record::is_task);
        let (tasks, others): (Vec<_>, Vec<_>) =
            self.inner.containers.all().into_iter().partition(is_task);
        let stop_tasks = async {
            self.stop_each(&tasks).await;
            after_tasks.await;
        };
        tokio::join!(stop_tasks, self.stop_each(&others));
        self.inner.plugin_manager.stop_all().await;
    }

    /// Whether the container's last run ended because the machine shut down.
    pub fn was_stopped_by_shutdown(&self, reference: &str) -> bool {
        let container = self.container(reference);
        container.is_ok_and(|container| container.read(|record| record.state.stopped_by_shutdown))
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.inner.is_shutting_down.load(Ordering::SeqCst)
    }

    async fn stop_each(&self, containers: &[Arc<Container>]) {
        join_all(containers.iter().map(|container| self.stop_for_shutdown(container))).await;
    }

    async fn stop_for_shutdown(&self, container: &Arc<Container>) {
        // Wait for a start that is in progress.
        drop(container.begin_operation().await);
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

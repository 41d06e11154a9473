//! A task manager with a container that exits when the test says so.

use swarm_proto::v1::{ContainerStatus, LogSubscriptionOptions, PortStatus};

use super::*;
use crate::LogSink;

#[derive(Default)]
struct Container {
    signalled: CancellationToken,
    exited: CancellationToken,
}

#[swarm_base::boxed]
impl Controller for Container {
    async fn prepare(&self) -> Result<Progress, ControllerError> {
        Ok(Progress::Done)
    }

    async fn start(&self) -> Result<Progress, ControllerError> {
        Ok(Progress::Done)
    }

    async fn wait(&self) -> Result<Progress, ControllerError> {
        self.exited.cancelled().await;
        Ok(Progress::Done)
    }

    async fn shutdown(&self) -> Result<(), ControllerError> {
        self.signalled.cancel();
        self.exited.cancelled().await;
        Ok(())
    }

    async fn remove(&self) -> Result<(), ControllerError> {
        Ok(())
    }

    async fn container_status(&self) -> Option<ContainerStatus> {
        None
    }

    async fn port_status(&self) -> Option<PortStatus> {
        None
    }

    async fn logs(&self, _: LogSubscriptionOptions, _: LogSink) -> Result<(), ControllerError> {
        Ok(())
    }
}

fn running_task(desired: TaskState) -> Task {
    let status = TaskStatus { state: TaskState::Running.into(), ..TaskStatus::default() };
    Task { id: "t".into(), desired_state: desired.into(), status: Some(status), ..Task::default() }
}

#[tokio::test]
async fn a_signalled_task_ends_as_shut_down_even_if_it_is_wanted_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let database = Database::open(directory.path()).expect("a database");
    let container = Arc::new(Container::default());
    let reporter = Arc::new(Reporter::default());
    let task = running_task(TaskState::Shutdown);
    let mut manager = TaskManager::start(task, container.clone(), database, reporter.clone());
    container.signalled.cancelled().await;

    manager.update(running_task(TaskState::Running));
    tokio::task::yield_now().await;
    container.exited.cancel();

    let status = reporter.take().await.remove(0).status.expect("a status");
    assert_eq!(status.state(), TaskState::Shutdown);
}

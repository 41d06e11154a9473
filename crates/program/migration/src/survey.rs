//! The swarm as a manager describes it.

use serde_json::Value;
use swarm_client::objects::{Node, Service, ServiceId, Task, TaskState};
use swarm_takeover::Side;

use crate::api::{Api, PATIENCE, until};

/// The objects on which the plan depends.
#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) nodes: Vec<Node>,
    pub(crate) services: Vec<Service>,
    pub(crate) tasks: Vec<Task>,
    pub(crate) networks: Vec<Value>,
}

/// The daemon that has this version.
pub(crate) fn side_of(version: &str) -> Side {
    if version.contains("+swarm") { Side::Ours } else { Side::Dockerd }
}

impl Survey {
    pub(crate) fn read(manager: &mut Api) -> Result<Self, swarm_client::Error> {
        Ok(Self {
            nodes: manager.get("/nodes")?,
            networks: manager.get("/networks")?,
            ..Self::of_services(manager)?
        })
    }

    /// Reads until a manager answers, which it does not during an election.
    pub(crate) fn patiently(
        manager: &mut Api,
        read: fn(&mut Api) -> Result<Self, swarm_client::Error>,
    ) -> anyhow::Result<Self> {
        let mut survey = Self::default();
        until("a manager's answer", PATIENCE, || {
            survey = read(manager)?;
            Ok(true)
        })?;
        Ok(survey)
    }

    /// Only the services and their tasks.
    pub(crate) fn of_services(manager: &mut Api) -> Result<Self, swarm_client::Error> {
        let mut tasks: Vec<Task> = manager.get("/tasks")?;
        tasks.retain(Task::is_wanted);
        tasks.sort_by(|one, other| one.service_id.cmp(&other.service_id));
        Ok(Self { services: manager.get("/services")?, tasks, ..Self::default() })
    }

    pub(crate) fn running<'a>(
        &'a self,
        service: &ServiceId,
    ) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.tasks_of(service).iter().filter(|task| task.runs())
    }

    /// How many tasks of a service should run again, if so many ran before. Someone may have scaled it down.
    pub(crate) fn expected(&self, service: &ServiceId, before: usize) -> usize {
        let service = self.services.iter().find(|it| it.id == *service);
        let mode = service.and_then(|it| it.spec.mode.replicated.as_ref());
        mode.map_or(before, |mode| mode.replicas.min(before))
    }

    /// The number of a service's tasks for which the scheduler finds no node.
    pub(crate) fn unplaceable(&self, service: &ServiceId) -> usize {
        let waits =
            |task: &&Task| task.status.state == TaskState::Pending && !task.status.err.is_empty();
        self.tasks_of(service).iter().filter(waits).count()
    }

    /// The tasks that run or are going to. They are sorted by their services.
    pub(crate) fn tasks_of(&self, service: &ServiceId) -> &[Task] {
        let start = self.tasks.partition_point(|task| task.service_id < *service);
        &self.tasks[start..self.tasks.partition_point(|task| task.service_id <= *service)]
    }
}

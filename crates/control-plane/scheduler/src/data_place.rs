//! What a task's order means for the choice of its node.

mod home;

use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::{Node, NodeRole, Task};
use swarm_slot_copies::leader::home::is_drained;
use swarm_slot_copies::leader::{has_data, standby};
use swarm_store::Tables;
use swarm_task_rules::labels::volumes::VOLUMES;
use swarm_task_rules::labels::{DataJob, repository};
use swarm_task_rules::placement::constraint::{self, Constraint};

use self::home::{Beside, Home};
use crate::refusal::{Refusal, STOCK_OR_OLDER};

/// What a task needs from its node because of its slot's data.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VolumeNeeds {
    pub(crate) place: Place,
    is_data_job: bool,
    /// What it needs that only managers get.
    needs_from_manager: Option<&'static str>,
}

/// The nodes that an order allows.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    #[default]
    Any,
    /// Those to which the data may go.
    NewHome {
        constraints: Vec<Constraint>,
        /// The names of the services that have these constraints.
        services: String,
        /// The node that the data leaves.
        source_id: Option<String>,
    },
    Home(Home),
    /// The one with the data that a job works on.
    Beside(Beside),
    /// None, for this reason.
    Nowhere(String),
}

/// The node with the standby of the data that a task is about to move.
pub(crate) fn standby_node_id(tables: &Tables, task: &Task) -> Option<String> {
    let order =
        task.local_volumes.as_deref().filter(|order| order.step() == Step::PlaceAnywhere)?;
    let data = order.data.as_ref().filter(|data| has_data(data))?;
    Some(standby::of(tables, &data.slot)?.copy?.node_id)
}

impl VolumeNeeds {
    pub(crate) fn of(task: &Task) -> Self {
        let place = task.local_volumes.as_deref().map(|order| match (order.step(), &order.data) {
            (Step::PlaceAnywhere, data) => Place::NewHome {
                constraints: constraint::parse(&order.constraints).unwrap_or_default(),
                services: order.reason.clone(),
                source_id: data
                    .as_ref()
                    .filter(|data| has_data(data))
                    .map(|data| data.node_id.clone()),
            },
            (Step::PlaceWithData, Some(data)) => Place::Home(Home::new(task, data)),
            (Step::BackUp | Step::Restore, Some(data)) if !data.node_id.is_empty() => {
                Place::Beside(Beside::new(data))
            }
            (Step::Restore, _) => Place::NewHome {
                constraints: constraint::parse(&order.constraints).unwrap_or_default(),
                services: order.reason.clone(),
                source_id: None,
            },
            (Step::Wait, _) => Place::Nowhere(order.reason.clone()),
            _ => Place::Any,
        });
        let job = DataJob::of_task(task);
        let needs_from_manager = match job {
            Some(DataJob::State) => Some("the swarm's state"),
            _ => repository::needs_manager(task).then_some("the repository's password"),
        };
        Self { place: place.unwrap_or_default(), is_data_job: job.is_some(), needs_from_manager }
    }

    /// Whether the task takes its data from this node, and the tasks of its own or another service must go too.
    pub(crate) fn is_left(&self, node: &Node, is_own_service: bool) -> bool {
        let Place::NewHome { source_id: Some(source_id), .. } = &self.place else { return false };
        *source_id == node.id && (is_own_service || is_drained(node))
    }

    pub(crate) fn check(&self, node: &Node) -> Result<(), Refusal> {
        if self.is_data_job && !node.is_ours() {
            return Err(Refusal::Lacks("backups", STOCK_OR_OLDER.to_owned()));
        }
        // A task without the label takes its data along too if it shares a volume.
        if matches!(self.place, Place::NewHome { .. }) && !node.is_ours() {
            return Err(Refusal::Lacks(VOLUMES, STOCK_OR_OLDER.to_owned()));
        }
        if let Some(secret) = self.needs_from_manager
            && node.role() != NodeRole::Manager
        {
            return Err(Refusal::Lacks(secret, "not a manager".to_owned()));
        }
        match &self.place {
            Place::Beside(beside) if beside.node_id != node.id => Err(Refusal::DataElsewhere),
            Place::NewHome { constraints, services, .. }
                if !constraint::matches(constraints, node) =>
            {
                Err(Refusal::DataConstraint(services.clone()))
            }
            Place::Home(home) if home.node_id != node.id => Err(Refusal::DataElsewhere),
            Place::Nowhere(_) => Err(Refusal::DataElsewhere),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{Annotations, Version};

    use super::*;

    #[test]
    fn only_a_manager_opens_the_repository() {
        let refused = "the repository's password not available on 1 node: not a manager";
        for (verb, role, expect) in [
            (repository::OPEN, NodeRole::Worker, refused),
            (repository::OPEN, NodeRole::Manager, ""),
            ("check", NodeRole::Worker, ""),
        ] {
            let labels = [(repository::JOB.to_owned(), verb.to_owned())].into();
            let task = Task {
                service_annotations: Some(Annotations { labels, ..Annotations::default() }),
                job_iteration: Some(Version::default()),
                ..Task::default()
            };
            let refusal =
                VolumeNeeds::of(&task).check(&Node { role: role.into(), ..Node::default() });
            assert_eq!(refusal.err().map_or_default(|it| it.text(1)), expect, "{verb}");
        }
    }
}

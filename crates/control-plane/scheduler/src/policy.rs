//! Which nodes can take a task whose labels ask something of its node.

use swarm_proto::v1::{Node, Task, TaskPolicy};
use swarm_task_rules::labels::{Access, Feature, repository};

use crate::data_place::VolumeNeeds;
use crate::refusal::{Refusal, STOCK_OR_OLDER};

/// What the labels of a task need from its node.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PolicyNeeds {
    access: Access,
    features: Vec<Feature>,
    pub(crate) volumes: VolumeNeeds,
    pub(crate) ignores_availability: bool,
}

/// Whether a task also runs on a node that is drained or paused. Many swarms drain all their managers, and only those can
/// open the repository and back the swarm's state up to it.
pub fn ignores_availability(task: &Task) -> bool {
    repository::needs_manager(task)
}

impl PolicyNeeds {
    pub(crate) fn of(task: &Task) -> Self {
        let is_used = |feature: &Feature| {
            feature.declaration().needs.is_some_and(|need| (need.is_used_by)(task))
        };
        Self {
            access: Access::of(task),
            features: Feature::ALL.iter().copied().filter(is_used).collect(),
            volumes: VolumeNeeds::of(task),
            ignores_availability: ignores_availability(task),
        }
    }

    pub(crate) fn check(&self, node: &Node) -> Result<(), Refusal> {
        let policy = node.task_policy();
        if let Some(denied) = self.access.denied_by(policy.unwrap_or(&TaskPolicy::default())) {
            return Err(Refusal::NotAllowed(denied));
        }
        for feature in &self.features {
            // Whether a node has the socket for tasks depends on its machine.
            let lacks_socket = *feature == Feature::Api && !policy.is_some_and(|it| it.serves_api);
            if let Some(need) = feature.declaration().needs
                && (node.level() < need.level || lacks_socket)
            {
                return Err(Refusal::Lacks(need.what, STOCK_OR_OLDER.to_owned()));
            }
        }
        self.volumes.check(node)
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{Annotations, NodeDescription};

    use super::*;

    #[test]
    fn says_why_a_node_is_skipped() {
        let plain = || Some(TaskPolicy::default());
        let open = || Some(TaskPolicy { allows_privileged: true, ..TaskPolicy::default() });
        let no_check = "readiness checks not available on 1 node: Docker Engine or older version";
        let no_delay = "stop delays not available on 1 node: Docker Engine or older version";
        let serving = Some(TaskPolicy { serves_api: true, ..TaskPolicy::default() });
        let no_socket =
            "read-only API sockets not available on 1 node: Docker Engine or older version";
        for (name, value, policy, expect) in [
            ("swarm.api", "read", serving, ""),
            ("swarm.api", "read", plain(), no_socket),
            ("swarm.stop-delay", "20s", plain(), ""),
            ("swarm.stop-delay", "20s", None, no_delay),
            ("swarm.stop-delay", "0s", None, ""),
            ("swarm.hold", "1s", None, ""),
            ("swarm.ready.http", "80", plain(), ""),
            ("swarm.ready.http", "80", None, no_check),
            ("swarm.privileged", "true", open(), ""),
            ("swarm.privileged", "true", plain(), "privileged mode not allowed on 1 node"),
            ("swarm.devices", "/dev/fuse", None, "device /dev/fuse not allowed on 1 node"),
        ] {
            let labels = [(name.to_owned(), value.to_owned())].into();
            let service_annotations = Some(Annotations { labels, ..Annotations::default() });
            let needs = PolicyNeeds::of(&Task { service_annotations, ..Task::default() });
            let task_policy = policy.map(Box::new);
            let mut description = NodeDescription { task_policy, ..NodeDescription::default() };
            if description.task_policy.is_some() {
                description.state_level();
            }
            let description = Some(description);
            let refusal = needs.check(&Node { description, ..Node::default() }).err();
            assert_eq!(refusal.map_or_default(|it| it.text(1)), expect, "{name}");
        }
    }
}

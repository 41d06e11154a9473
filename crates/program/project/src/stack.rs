//! Finds the services and tasks of a stack by the names that Compose has for them. Pure.

use std::collections::BTreeMap;

use swarm_client::objects::{Node, NodeId, Service, Task, TaskState};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::LoopbackPort;
use swarm_task_rules::endpoints::loopback;
use swarm_task_rules::labels::features::group;
use swarm_task_rules::one_off;

use crate::Error;

pub(crate) type Nodes = BTreeMap<NodeId, Node>;

/// What is deployed of a project.
pub(crate) struct Stack {
    pub(crate) name: String,
    /// Sorted by their keys.
    pub(crate) services: Vec<Member>,
    /// The jobs of `swarm run`. They lack the stack's label, so that releases leave them alone.
    pub(crate) one_offs: Vec<Member>,
}

/// A service of the swarm.
#[derive(Debug)]
pub(crate) struct Member {
    /// Its name in the Compose file. A one-off has that of its service.
    pub(crate) key: String,
    pub(crate) service: Service,
}

impl Stack {
    /// `one_offs` may be of any stack.
    pub(crate) fn new(name: &str, services: Vec<Service>, one_offs: Vec<Service>) -> Self {
        let prefix = format!("{name}_");
        let key_of = |name: &str| name.trim_prefix(&prefix).to_owned();
        let member = |service: Service| {
            let labelled = service.spec.labels.get(group::SERVICE).cloned();
            Member { key: labelled.unwrap_or_else(|| key_of(&service.spec.name)), service }
        };
        let mut services = Vec::from_iter(services.into_iter().map(member));
        services.sort_by(|one, other| one.key.cmp(&other.key));
        let is_own = |job: &Service| {
            job.spec.task_template.container.labels.get(STACK_LABEL).is_some_and(|it| it == name)
        };
        let one_off = |job: Service| {
            let source = job.spec.labels.get(one_off::SOURCE)?;
            let found = services.iter().find(|it| it.service.spec.name == *source);
            Some(Member {
                key: found.map_or_else(|| key_of(source), |it| it.key.clone()),
                service: job,
            })
        };
        let one_offs = one_offs.into_iter().filter(is_own).filter_map(one_off).collect();
        Self { name: name.to_owned(), services, one_offs }
    }

    pub(crate) fn find(&self, key: &str) -> Result<&Member, Error> {
        let named = || self.services.iter().find(|it| it.service.spec.name == key);
        self.services.iter().find(|it| it.key == key).or_else(named).ok_or_else(|| {
            let stack = self.name.clone();
            match Vec::from_iter(self.services.iter().map(|it| it.key.as_str())).join(", ") {
                known if known.is_empty() => Error::NoStack(stack),
                known => Error::NoService { stack, key: key.to_owned(), known },
            }
        })
    }

    /// The services with these keys, each once, or all of them if there is no key.
    pub(crate) fn select(&self, keys: &[String]) -> Result<Vec<&Member>, Error> {
        let named: Vec<_> = keys.iter().map(|key| self.find(key)).collect::<Result<_, _>>()?;
        let is_named = |it: &&Member| named.iter().any(|named| named.service.id == it.service.id);
        Ok(self.services.iter().filter(|it| keys.is_empty() || is_named(it)).collect())
    }

    /// Like [`select`](Self::select), with the one-offs of those services.
    pub(crate) fn select_with_one_offs(&self, keys: &[String]) -> Result<Vec<&Member>, Error> {
        let services = self.select(keys)?;
        let is_chosen =
            |job: &&Member| keys.is_empty() || services.iter().any(|it| it.key == job.key);
        let one_offs = Vec::from_iter(self.one_offs.iter().filter(is_chosen));
        Ok([services, one_offs].concat())
    }
}

impl Member {
    pub(crate) fn is_job(&self) -> bool {
        let mode = &self.service.spec.mode;
        mode.replicated_job.is_some() || mode.global_job.is_some()
    }

    pub(crate) fn is_global(&self) -> bool {
        let mode = &self.service.spec.mode;
        mode.global.is_some() || mode.global_job.is_some()
    }

    pub(crate) fn is_one_off(&self) -> bool {
        self.service.spec.labels.contains_key(one_off::SOURCE)
    }

    /// The number of a task's replica. Compose counts from 1, whereas the slots of a job begin at 0.
    pub(crate) fn index(&self, task: &Task) -> u64 {
        task.slot + u64::from(self.is_job())
    }

    /// The task whose container runs, of the replica `index` or else of the primary or the first one. A task that
    /// is not healthy yet counts too, since a user needs to enter just that one. The replicas of a global service are
    /// numbered in the order of their nodes' IDs.
    pub(crate) fn live_task<'a>(&self, tasks: &'a [Task], index: Option<u64>) -> Option<&'a Task> {
        let mut live = Vec::from_iter(tasks.iter().filter(|task| is_live(task)));
        live.sort_by_key(|task| (!task.runs(), task.slot, task.node_id.clone()));
        match index {
            None => live.into_iter().min_by_key(|task| !task.status.is_primary),
            Some(index) if self.is_global() => {
                live.get(usize::try_from(index.checked_sub(1)?).ok()?).copied()
            }
            Some(index) => live.into_iter().find(|task| self.index(task) == index),
        }
    }
}

fn is_live(task: &Task) -> bool {
    task.is_wanted()
        && task.status.state >= TaskState::Starting
        && !task.status.container.id.0.is_empty()
}

/// The ports that a service has only on the nodes' loopback addresses.
pub(crate) fn loopback_ports(service: &Service) -> Vec<LoopbackPort> {
    let label = service.spec.labels.get(loopback::LABEL);
    label.and_then(|text| loopback::parse(text).ok()).unwrap_or_default()
}

/// The host name of a task's node, which is empty while it has none.
pub(crate) fn node_name<'a>(nodes: &'a Nodes, task: &'a Task) -> &'a str {
    nodes.get(&task.node_id).map_or(&task.node_id.0, Node::name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{member, service, task};

    #[test]
    fn services_have_the_names_of_the_file_and_one_offs_follow_them() {
        let one_off = |stack: &str| {
            let container = json!({"ContainerSpec": {"Labels": {STACK_LABEL: stack}}});
            let labels = json!({one_off::SOURCE: format!("{stack}_web")});
            service("job", json!({"Labels": labels, "TaskTemplate": container}))
        };
        let services = ["shop_web", "shop_db"].map(|name| service(name, json!({})));
        let stack = Stack::new("shop", services.into(), vec![one_off("shop"), one_off("shop_eu")]);
        for (keys, expect) in [("", "db web web"), ("db db", "db"), ("shop_web", "web web")] {
            let keys = Vec::from_iter(keys.split_whitespace().map(str::to_owned));
            let found = stack.select_with_one_offs(&keys).expect("known services");
            assert_eq!(Vec::from_iter(found.iter().map(|it| &*it.key)).join(" "), expect);
        }
        assert!(stack.find("wbe").is_err_and(|it| it.to_string().ends_with("has db, web")));
    }

    #[test]
    fn a_healthy_task_is_preferred_but_a_starting_one_will_do() {
        let tasks = [
            task("lost", 1, "running", "shutdown"),
            task("starting", 1, "starting", "running"),
            task("healthy", 2, "running", "running"),
            task("waiting", 3, "ready", "ready"),
        ];
        for (index, expect) in
            [(None, Some("healthy")), (Some(1), Some("starting")), (Some(3), None)]
        {
            assert_eq!(member(json!({})).live_task(&tasks, index).map(|it| &*it.id.0), expect);
        }
    }
}

//! Tasks from the log or a snapshot share their specification with their service, and their networks with the table of
//! networks, as tasks created on this manager do: a thousand replicas hold one copy.

use swarm_proto::SharedMessage;
use swarm_proto::v1::{Network, Service, Task, TaskSpec};

use crate::tables::Tables;

impl Tables {
    /// The task, with its specification and networks replaced by equal ones from these tables, if there are any.
    pub(crate) fn sharing(&self, mut task: Task) -> Task {
        if let Some(own) = &mut task.spec
            && let Some(held) = self.held(&task.id, &task.service_id, own)
        {
            *own = held;
        }
        for own in task.networks.iter_mut().filter_map(|attachment| attachment.network.as_mut()) {
            if let Some(held) = self.get::<Network>(&own.id).filter(|held| ***held == **own) {
                *own = SharedMessage::of(held);
            }
        }
        task.networks.shrink_to_fit();
        task
    }

    fn held(
        &self,
        task: &str,
        service: &str,
        wanted: &TaskSpec,
    ) -> Option<SharedMessage<TaskSpec>> {
        let service = self.get::<Service>(service);
        let before = self.get::<Task>(task).and_then(|task| task.spec.as_ref());
        let newest = service.and_then(|service| service.spec.as_ref()?.task.as_ref());
        let previous = service.and_then(|service| service.previous_spec.as_ref()?.task.as_ref());
        [before, newest, previous].into_iter().flatten().find(|held| ***held == *wanted).cloned()
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use swarm_proto::v1::{NetworkAttachment, ServiceSpec};

    use super::*;

    fn spec(force_update: u64) -> TaskSpec {
        TaskSpec { force_update, ..TaskSpec::default() }
    }

    fn task(id: &str, spec: TaskSpec) -> Task {
        let id = id.into();
        let service_id = "s".into();
        Task { id, service_id, spec: Some(spec.into()), ..Task::default() }
    }

    #[test]
    fn tasks_from_a_snapshot_share_their_specification() {
        let service =
            |spec: TaskSpec| ServiceSpec { task: Some(spec.into()), ..Default::default() };
        let mut tables = Tables::default();
        let services = Service {
            id: "s".into(),
            spec: Some(service(spec(2))),
            previous_spec: Some(service(spec(1))),
            ..Service::default()
        };
        tables.create(services).expect("new");
        for (id, revision) in [("a", 1), ("b", 2), ("c", 2), ("d", 3)] {
            tables.create(task(id, spec(revision))).expect("new");
        }
        let bytes = tables.to_snapshot().encode_to_vec();
        let read =
            Tables::from_snapshot(prost::Message::decode(bytes.as_slice()).expect("decodes"));
        let service = read.get::<Service>("s").expect("there");
        let of = |id: &str| read.get::<Task>(id).and_then(|task| task.spec.clone()).expect("there");
        let newest = service.spec.as_ref().and_then(|spec| spec.task.clone()).expect("there");
        let previous = service.previous_spec.as_ref().and_then(|spec| spec.task.clone());
        assert!(
            SharedMessage::is_same(&of("b"), &newest) && SharedMessage::is_same(&of("c"), &newest)
        );
        assert!(SharedMessage::is_same(&of("a"), &previous.expect("there")));
        assert_eq!(*of("d"), spec(3));
        assert_eq!(read.to_snapshot(), tables.to_snapshot());
    }

    #[test]
    fn a_task_shares_its_network_unless_the_copy_differs() {
        let mut tables = Tables::default();
        let network = Network { id: "n".into(), ..Network::default() };
        tables.create(network.clone()).expect("new");
        let held = SharedMessage::of(tables.get::<Network>("n").expect("there"));
        for pending_delete in [false, true] {
            let copy = Network { pending_delete, ..network.clone() };
            let attachment = NetworkAttachment { network: Some(copy.into()), ..Default::default() };
            let task = tables.sharing(Task { networks: vec![attachment], ..Task::default() });
            let own = task.networks[0].network.as_ref().expect("kept");
            assert_eq!(SharedMessage::is_same(own, &held), !pending_delete);
        }
    }

    #[test]
    fn a_rewritten_task_keeps_its_shared_specification() {
        let mut tables = Tables::default();
        tables.create(task("a", spec(1))).expect("new");
        let before = tables.get::<Task>("a").and_then(|task| task.spec.clone()).expect("there");
        let after = tables.sharing(task("a", spec(1))).spec.expect("kept");
        assert!(SharedMessage::is_same(&before, &after));
        assert_eq!(*tables.sharing(task("a", spec(2))).spec.expect("kept"), spec(2));
    }
}

//! The host names of slots in the records of services.

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, ReplicatedService};

use super::*;

#[test]
fn a_slot_has_its_name_with_or_without_a_task() {
    // The names while slot 5 has a task on n2, and after that task is no longer wanted.
    for (template, with_task, without) in [
        ("{{.Service.Name}}{{.Task.Slot}}", "web1 web2 web5", "web1 web2"),
        ("db-{{.Node.ID}}", "db-n2", ""),
        ("db", "db", "db"),
        ("db-{{.Task.ID}}", "", ""),
        ("{{.Nothing}}", "", ""),
        ("", "", ""),
    ] {
        let mut world = World::new();
        let mut web = service("web", &["a"]);
        let spec = web.spec.as_mut().expect("a specification");
        let container = ContainerSpec { hostname: template.into(), ..ContainerSpec::default() };
        let runtime = Some(Runtime::Container(container));
        let networks = spec.task.as_ref().expect("a template").networks.clone();
        spec.task = Some(TaskSpec { runtime, networks, ..TaskSpec::default() }.into());
        spec.mode = Some(Mode::Replicated(ReplicatedService { replicas: 2 }));
        let (spec, service_annotations) = (spec.task.clone(), spec.annotations.clone());
        let member = Task { slot: 5, spec, service_annotations, ..task(5, 2, &["a"]) };
        world.put(web);
        world.put(task(2, 1, &["a"]));
        let mut follower = world.follower("n1");
        for (desired, expected) in [(TaskState::Running, with_task), (TaskState::Shutdown, without)]
        {
            world.put(in_state(member.clone(), TaskState::Running, desired));
            follower.show(&mut world);
            let names = &follower.view.networks["a"].1["web"].slot_names;
            assert_eq!(names.join(" "), expected, "{template}");
        }
    }
}

//! The images that go with a standby.

use swarm_proto::standby::SlotStandby;
use swarm_proto::v1::ImageStatus;
use swarm_slot_copies::leader::standby;

use super::*;

/// The slot `s.1` has run the image `ID` under this name on `w1`, and `w2` has its standby.
fn with_standby(name: &str) -> World {
    let spec = spec(name, "secret");
    let mut world = World::new(&["m1", "w1", "w2", "w3"], &spec);
    world.serve(&spec, None);
    let image = ImageStatus { id: ID.into(), ..ImageStatus::default() };
    let status = TaskStatus { image: Some(image.into()), ..TaskStatus::default() };
    let task = Task { status: Some(status), ..task_of_slot("old", "w1", &spec) };
    world.tables.create(task).expect("a task");
    let record = SlotStandby {
        slot: "s.1".into(),
        source_node_id: "w1".into(),
        node_id: "w2".into(),
        ..SlotStandby::default()
    };
    let writes = standby::put(&world.tables, record);
    store(&mut world.tables, writes);
    world
}

fn task_of_slot(id: &str, node_id: &str, spec: &TaskSpec) -> Task {
    Task {
        id: id.into(),
        node_id: node_id.into(),
        service_id: "s".into(),
        slot: 1,
        spec: Some(spec.clone().into()),
        ..Task::default()
    }
}

#[test]
fn only_the_node_of_a_standby_gets_and_keeps_its_image() {
    for (name, image, purpose) in [
        (TAG, built(), Purpose::SpareId(ID.into())),
        (PINNED, pulled("secret"), Purpose::StandbyReference(PINNED.into())),
    ] {
        let mut world = with_standby(name);
        world.has("w1", image.clone());
        let request = LocateRequest { purpose: Some(purpose), ..LocateRequest::default() };
        assert_eq!(world.ask_for("w3", request.clone()), Err(Refusal::NotAssigned), "{name}");
        world.ask_for("w2", request).expect("the image of its standby");
        assert_eq!(world.answers(), ["w2<w1"], "{name}");

        for node in ["w2", "w3"] {
            world.has(node, StoredImage { is_fetched: true, ..image.clone() });
        }
        assert_eq!(world.keepers(), ["w1", "w2"], "{name}");
    }
}

#[test]
fn the_image_of_a_standby_stands_in_only_for_the_tag_of_its_slot() {
    for (case, task, expect) in [
        ("the slot", task_of_slot("new", "w2", &spec(TAG, "")), ID),
        ("another node", task_of_slot("new", "w3", &spec(TAG, "")), ""),
        ("another tag", task_of_slot("new", "w2", &spec("registry.test/app:v2", "")), ""),
        ("another slot", Task { slot: 2, ..task_of_slot("new", "w2", &spec(TAG, "")) }, ""),
    ] {
        let mut world = with_standby(TAG);
        let node_id = task.node_id.clone();
        world.tables.create(task).expect("a task");
        let request = LocateRequest { is_registry_excluded: true, ..for_task("new") };
        world.ask_for(&node_id, request).expect("its own task");
        let answers = world.tracker.answers(&world.tables, world.now);
        assert_eq!(answers[0].1.standby_image_id, expect, "{case}");
    }
}

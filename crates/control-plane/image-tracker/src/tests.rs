//! The tracker's decisions for small swarms, and the spread of one image over many nodes.

mod names;
mod releases;
mod standbys;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use swarm_proto::images::locate_request::Purpose;
use swarm_proto::images::{Inventory, LocateRequest, Name, StoredImage};
use swarm_proto::v1::container_spec::PullOptions;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{
    Annotations, ContainerSpec, LocalImage, NamedImage, Node, NodeDescription, NodeRole, Resource,
    Service, ServiceSpec, Task, TaskSpec, TaskState, TaskStatus,
};
use swarm_store::{Tables, Write};
use swarm_task_rules::image::grant;

use crate::{Refusal, Ticket, Tracker};

const PINNED: &str =
    "registry.test/app@sha256:1111111111111111111111111111111111111111111111111111111111111111";
const TAG: &str = "registry.test/app:v1";
const ID: &str = "sha256:2";

/// Nodes whose names begin with `m` are managers. Each node has one task, with the node's name as its ID.
struct World {
    tables: Tables,
    tracker: Tracker,
    now: Instant,
    askers: BTreeMap<Ticket, String>,
}

impl World {
    fn new(nodes: &[&str], spec: &TaskSpec) -> Self {
        let mut tables = Tables::default();
        let mut tracker = Tracker::default();
        for id in nodes.iter().map(|id| (*id).to_owned()) {
            let role = if id.starts_with('m') { NodeRole::Manager } else { NodeRole::Worker };
            let mut description = NodeDescription::default();
            description.state_level();
            let description = Some(description);
            tables
                .create(Node { id: id.clone(), role: role.into(), description, ..Node::default() })
                .expect("a node");
            tracker.report(&id, Inventory::default());
            let task = Task {
                node_id: id.clone(),
                id,
                spec: Some(spec.clone().into()),
                ..Task::default()
            };
            tables.create(task).expect("a task");
        }
        Self { tables, tracker, now: Instant::now(), askers: BTreeMap::new() }
    }

    fn has(&mut self, node: &str, image: StoredImage) {
        self.tracker.report(node, Inventory { images: vec![image], ..Inventory::default() });
    }

    fn ask_for(&mut self, node: &str, request: LocateRequest) -> Result<Ticket, Refusal> {
        let ticket = self.tracker.ask(&self.tables, node, request, self.now)?;
        self.askers.insert(ticket, node.to_owned());
        Ok(ticket)
    }

    fn ask(&mut self, node: &str) -> Ticket {
        self.ask_for(node, for_task(node)).expect("its own task")
    }

    /// `READER<HOLDER` for each answer, where an empty holder is the registry or nothing.
    fn answers(&mut self) -> Vec<String> {
        let answers = self.tracker.answers(&self.tables, self.now).into_iter();
        answers
            .map(|(ticket, source)| {
                format!("{}<{}", self.askers[&ticket], source.holder.unwrap_or_default().node_id)
            })
            .collect()
    }

    fn serve(&mut self, current: &TaskSpec, previous: Option<&TaskSpec>) {
        let spec = |task: &TaskSpec| ServiceSpec {
            annotations: Some(Annotations { name: "s".into(), ..Annotations::default() }),
            task: Some(task.clone().into()),
            ..ServiceSpec::default()
        };
        let _ = self.tables.delete::<Service>("s");
        let service = Service {
            id: "s".into(),
            spec: Some(spec(current)),
            previous_spec: previous.map(spec),
            ..Service::default()
        };
        self.tables.create(service).expect("a service");
    }

    /// The nodes that must keep the image `ID`.
    fn keepers(&mut self) -> Vec<String> {
        let duties = self.tracker.duties(&self.tables, self.now).into_iter();
        duties.filter(|(_, duties)| duties.kept_ids == [ID]).map(|(node, _)| node.into()).collect()
    }
}

fn store(tables: &mut Tables, writes: Vec<Write>) {
    for write in writes {
        let written = match write {
            Write::CreateExtension(extension) => tables.create(*extension).map(drop),
            Write::CreateResource(resource) => tables.create(*resource).map(drop),
            Write::UpdateResource(resource) => tables.update(*resource).map(drop),
            Write::DeleteResource(id) => tables.delete::<Resource>(&id).map(drop),
            other => panic!("unexpected {other:?}"),
        };
        written.expect("a valid write");
    }
}

fn for_task(id: &str) -> LocateRequest {
    let purpose = Some(Purpose::TaskId(id.to_owned()));
    LocateRequest { purpose, waits_for_build: true, ..LocateRequest::default() }
}

fn spec(image: &str, auth: &str) -> TaskSpec {
    let container = ContainerSpec {
        image: image.to_owned(),
        pull_options: Some(PullOptions { registry_auth: auth.to_owned() }),
        local_image: (image == "shop")
            .then(|| LocalImage { id: ID.into(), ..LocalImage::default() }),
        ..ContainerSpec::default()
    };
    TaskSpec { runtime: Some(Runtime::Container(container)), ..TaskSpec::default() }
}

/// The image `ID`, as a task with these credentials has pulled it.
fn pulled(auth: &str) -> StoredImage {
    let names = [PINNED, TAG].map(|name| Name {
        reference: name.into(),
        is_proven: true,
        tagged_at_nanos: 0,
    });
    StoredImage {
        id: ID.into(),
        names: names.into(),
        is_fetched: true,
        grants: vec![grant(auth)],
        ..built()
    }
}

fn built() -> StoredImage {
    StoredImage { id: ID.into(), ..StoredImage::default() }
}

#[test]
fn a_holder_serves_only_services_that_could_get_the_image() {
    let by_user = || StoredImage { is_fetched: false, grants: Vec::new(), ..pulled("") };
    let unproven = || StoredImage {
        names: vec![Name { reference: PINNED.into(), is_proven: false, tagged_at_nanos: 0 }],
        ..pulled("")
    };
    for (case, holder, image, name, auth, is_served) in [
        ("public", "w1", pulled(""), PINNED, "", true),
        ("public, with credentials", "w1", pulled(""), PINNED, "a", true),
        ("the same credentials", "w1", pulled("a"), PINNED, "a", true),
        ("other credentials", "w1", pulled("a"), PINNED, "b", false),
        ("no credentials", "w1", pulled("a"), PINNED, "", false),
        ("another service's on a manager", "m1", pulled("a"), PINNED, "", false),
        ("a user's on a manager", "m1", by_user(), PINNED, "", true),
        ("a user's on a worker", "w1", by_user(), PINNED, "", false),
        ("a worker without manifests", "w1", unproven(), PINNED, "", false),
        ("a manager without manifests", "m1", unproven(), PINNED, "", true),
        ("a worker's tag", "w1", pulled(""), TAG, "", false),
        ("a manager's tag", "m1", pulled(""), TAG, "", true),
    ] {
        let mut world = World::new(&["m1", "w1", "w2"], &spec(name, auth));
        world.has(holder, image);
        world.ask("w2");
        assert_eq!(
            world.answers(),
            [format!("w2<{}", if is_served { holder } else { "" })],
            "{case}"
        );
        assert_eq!(world.tracker.may_read("w2", holder, ID), is_served, "{case}");
    }
}

#[test]
fn a_node_gets_only_the_images_of_its_own_unfinished_tasks() {
    let mut world = World::new(&["m1", "w1", "w2"], &spec("shop", ""));
    world.has("m1", built());
    let status = Some(TaskStatus { state: TaskState::Failed.into(), ..TaskStatus::default() });
    let ended = Task {
        id: "ended".into(),
        node_id: "w1".into(),
        spec: Some(spec("shop", "").into()),
        status,
        ..Task::default()
    };
    world.tables.create(ended).expect("a task");
    for purpose in [
        Purpose::TaskId("w2".into()),
        Purpose::TaskId("ended".into()),
        Purpose::PredecessorId("w1".into()),
        Purpose::SpareId(ID.into()),
    ] {
        let request = LocateRequest { purpose: Some(purpose), ..LocateRequest::default() };
        assert_eq!(world.ask_for("w1", request), Err(Refusal::NotAssigned));
    }
    let ticket = world.ask("w1");
    assert!(!world.tracker.may_read("w1", "m1", ID));
    assert_eq!(world.answers(), ["w1<m1"]);
    assert!(world.tracker.may_read("w1", "m1", ID));
    assert!(!world.tracker.may_read("w1", "m1", "sha256:3"));
    assert!(!world.tracker.may_read("w2", "m1", ID));
    world.tracker.end("w1", ticket);
    assert!(!world.tracker.may_read("w1", "m1", ID));
}

#[test]
fn one_node_pulls_and_none_sends_more_than_three_times() {
    for count in [2, 5, 20, 300] {
        let nodes: Vec<String> = (0..count).map(|number| format!("w{number}")).collect();
        let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
        let mut world = World::new(&nodes, &spec(PINNED, ""));
        let tickets: BTreeMap<&str, Ticket> =
            nodes.iter().map(|node| (*node, world.ask(node))).collect();
        let mut sends: BTreeMap<String, usize> = BTreeMap::new();
        let mut running = VecDeque::from(world.answers());
        while let Some(answer) = running.pop_front() {
            let (reader, holder) = answer.split_once('<').expect("an answer");
            *sends.entry(holder.to_owned()).or_default() += 1;
            world.has(reader, pulled(""));
            world.tracker.end(reader, tickets[reader]);
            running.extend(world.answers());
        }
        assert_eq!(sends.values().sum::<usize>(), count);
        assert_eq!(sends[""], 1);
        assert!(sends.values().all(|count| *count <= 3), "{sends:?}");
    }
}

#[test]
fn a_failed_or_slow_pull_lets_more_nodes_try() {
    let nodes = ["w1", "w2", "w3", "w4", "w5"];
    let mut world = World::new(&nodes, &spec(PINNED, ""));
    let tickets = nodes.map(|node| world.ask(node));
    assert_eq!(world.answers(), ["w1<"]);
    world.now += Duration::from_secs(119);
    assert_eq!(world.answers(), [""; 0]);
    world.now += Duration::from_secs(1);
    assert_eq!(world.answers(), ["w2<"]);
    world.tracker.end("w1", tickets[0]);
    assert_eq!(world.answers(), ["w3<"]);
    world.tracker.end("w2", tickets[1]);
    assert_eq!(world.answers(), ["w4<", "w5<"]);
}

#[test]
fn a_holder_that_has_failed_is_passed_over() {
    let mut world = World::new(&["w1", "w2", "w3"], &spec(PINNED, ""));
    world.has("w1", pulled(""));
    world.has("w2", pulled(""));
    for (excluded, expect) in [(&["w1"][..], "w3<w2"), (&["w1", "w2"], "w3<")] {
        let excluded_node_ids = excluded.iter().map(|id| (*id).to_owned()).collect();
        let ticket = world.ask_for("w3", LocateRequest { excluded_node_ids, ..for_task("w3") });
        assert_eq!(world.answers(), [expect]);
        world.tracker.end("w3", ticket.expect("its own task"));
    }
}

#[test]
fn a_node_waits_a_while_for_the_holder_of_a_local_image() {
    let mut world = World::new(&["m1", "w1", "w2"], &spec("shop", ""));
    world.ask("w1");
    world.now += Duration::from_secs(9);
    world.ask("w2");
    assert_eq!(world.answers(), [""; 0]);
    world.now += Duration::from_secs(1);
    assert_eq!(world.answers(), ["w1<"]);
    world.has("m1", built());
    assert_eq!(world.answers(), ["w2<m1"]);
}

#[test]
fn an_older_node_is_never_told_that_a_build_has_no_holder() {
    let mut world = World::new(&["m1", "w1"], &spec("shop", ""));
    let request = LocateRequest { waits_for_build: false, ..for_task("w1") };
    world.ask_for("w1", request).expect("its own task");
    world.now += Duration::from_secs(100_000);
    assert_eq!(world.answers(), [""; 0]);
    world.has("m1", built());
    assert_eq!(world.answers(), ["w1<m1"]);
}

#[test]
fn spare_copies_go_to_managers_first_and_are_made_again() {
    let mut world = World::new(&["m1", "m2", "w1", "w2"], &spec("shop", ""));
    world.has("m1", built());
    assert_eq!(world.keepers(), [""; 0]);
    world.serve(&spec("shop", ""), None);
    assert_eq!(world.keepers(), ["m1", "m2"]);
    world.has("m2", built());
    world.now += Duration::from_secs(100);
    assert_eq!(world.keepers(), ["m1", "m2"]);

    // The worker that fetches the image anyway gets the copy.
    world.tracker.forget("m1");
    assert_eq!(world.keepers(), ["m2"]);
    world.now += Duration::from_secs(1);
    for node in ["w1", "w2"] {
        let ticket = world.ask(node);
        assert_eq!(world.keepers(), ["m2", node]);
        world.tracker.end(node, ticket);
    }

    // The chosen one never delivers.
    world.now += Duration::from_secs(30);
    assert_eq!(world.keepers(), ["m2", "w1", "w2"]);
}

#[test]
fn an_image_is_needed_while_a_current_or_previous_specification_names_it() {
    let other = spec("registry.test/other", "");
    for (name, is_kept) in [("shop", true), (PINNED, false), (TAG, false)] {
        let mut world = World::new(&["w1"], &other);
        world.has("w1", pulled(""));
        let named = spec(name, "");
        for (current, previous, is_named) in
            [(&named, None, true), (&other, Some(&named), true), (&other, None, false)]
        {
            world.serve(current, previous);
            let duties =
                world.tracker.duties(&world.tables, world.now).remove("w1").expect("duties");
            assert_eq!(duties.kept_ids.len(), usize::from(is_named && is_kept), "{name}");
            assert_eq!(duties.unnamed_ids.len(), usize::from(!is_named), "{name}");
        }
        world.has("w1", built());
        assert!(world.tracker.duties(&world.tables, world.now)["w1"].unnamed_ids.is_empty());
    }
}

fn copy_of(id: &str) -> StoredImage {
    StoredImage { id: id.into(), is_fetched: true, ..StoredImage::default() }
}

#[test]
fn a_pulled_image_is_no_build() {
    let mut world = World::new(&["m1"], &spec(TAG, ""));
    world.has("m1", StoredImage { is_fetched: false, ..pulled("") });
    let found = world.tracker.find_build(&world.tables, TAG);
    assert!(found.id.is_empty() && found.is_pulled);
}

#[test]
fn a_surplus_build_stays_while_a_task_of_an_unfinished_update_runs_it() {
    let broken = spec("registry.test/broken", "");
    let mut world = World::new(&["m1"], &broken);
    world.has("m1", StoredImage { is_surplus: true, ..built() });
    world.serve(&broken, Some(&broken));
    assert_eq!(world.tracker.duties(&world.tables, world.now)["m1"].unnamed_ids, [ID]);
    let old = Task {
        id: "old".into(),
        service_id: "s".into(),
        spec: Some(spec("shop", "").into()),
        ..Task::default()
    };
    world.tables.create(old).expect("a task");
    assert_eq!(world.keepers(), ["m1"]);
}

#[test]
fn a_delta_changes_only_the_images_that_it_names() {
    let mut world = World::new(&["m1"], &spec("shop", ""));
    world.has("m1", copy_of("first"));
    for (added, removed, expected) in
        [("second", "", ["first", "second"]), ("third", "first", ["second", "third"])]
    {
        let delta = Inventory {
            images: vec![copy_of(added)],
            removed_ids: vec![removed.into()],
            is_delta: true,
            revision: 0,
        };
        world.tracker.report("m1", delta);
        assert_eq!(world.tracker.duties(&world.tables, world.now)["m1"].unnamed_ids, expected);
    }
}

//! Tables of swarms and groups, with the chosen node or the refusal.

use std::sync::Arc;

use swarm_proto::releases::DataNeeds;
use swarm_proto::reports::Volume;
use swarm_proto::v1::node_status::State;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::task_status::RuntimeStatus;
use swarm_proto::v1::{
    Annotations, ContainerSpec, ContainerStatus, Mount, NodeDescription, NodeStatus, Placement,
    Service, ServiceSpec, Task, TaskSpec, TaskState, TaskStatus, mount,
};

use super::facts::Record;
use super::*;

const CURRENT: (&str, &str) = ("there", "shop_a");
const OBSOLETE: (&str, &str) = ("other", "shop_a");
const EMPTY: (&str, &str) = ("other", "empty shop_a");
const MOVING: (&str, &str) = ("there", "shop_a.old-x");

/// The nodes `here`, which the client has asked, `other` and `there`, with these volumes.
fn swarm(state_there: &str, volumes: &[(&str, &str)]) -> Facts {
    let needs = DataNeeds { node_id: "here".to_owned(), ..DataNeeds::default() };
    let mut facts = Facts { stack: "shop".to_owned(), needs, ..Facts::default() };
    for (id, state) in [("here", "ready"), ("other", "ready"), ("there", state_there)] {
        if state == "removed" {
            continue;
        }
        let status = if state == "down" { State::Down } else { State::Ready };
        let mut description = NodeDescription::default();
        description.state_level();
        facts.nodes.push(Arc::new(Node {
            id: id.to_owned(),
            status: Some(NodeStatus { state: status.into(), ..NodeStatus::default() }),
            description: Some(description),
            ..Node::default()
        }));
        if state == "ready" {
            facts.reports.entry(id.to_owned()).or_default();
        }
    }
    for (node, name) in volumes {
        facts.reports.entry((*node).to_owned()).or_default().volumes.push(Volume {
            name: name.trim_start_matches("empty ").to_owned(),
            is_empty: name.starts_with("empty "),
            ..Volume::default()
        });
    }
    facts
}

/// The same, after the removal of `shop_db`, which had `shop_a` on the node `there`.
fn after_removal(state_there: &str, volumes: &[(&str, &str)]) -> Facts {
    Facts { records: vec![record(Some("shop_db"), "there")], ..swarm(state_there, volumes) }
}

fn record(removed_service: Option<&str>, node_id: &str) -> Record {
    Record {
        node_id: node_id.to_owned(),
        volume_names: vec!["shop_a".to_owned()],
        removed_service: removed_service.map(str::to_owned),
    }
}

fn spec(key: &str, source: &str, constraints: &[&str]) -> ServiceSpec {
    let kind = if source.starts_with('/') { mount::Type::Bind } else { mount::Type::Volume };
    let mounts = vec![Mount { r#type: kind.into(), source: source.to_owned(), ..Mount::default() }];
    let constraints = constraints.iter().map(|it| (*it).to_owned()).collect();
    let task = TaskSpec {
        runtime: Some(Runtime::Container(ContainerSpec { mounts, ..ContainerSpec::default() })),
        placement: Some(Placement { constraints, ..Placement::default() }),
        ..TaskSpec::default()
    };
    let annotations = Annotations {
        name: format!("shop_{key}"),
        labels: [(GROUP.to_owned(), "shop_a".to_owned())].into(),
        ..Annotations::default()
    };
    ServiceSpec { annotations: Some(annotations), task: Some(task.into()), ..Default::default() }
}

fn with_service(mut facts: Facts, key: &str, source: &str, constraints: &[&str]) -> Facts {
    let spec = Some(spec(key, source, constraints));
    facts.services.push(Arc::new(Service { id: key.to_owned(), spec, ..Service::default() }));
    facts
}

fn with_task(mut facts: Facts, key: &str, source: &str, node: &str, state: TaskState) -> Facts {
    let container = ContainerStatus { container_id: "c".to_owned(), ..ContainerStatus::default() };
    let runtime_status = Some(RuntimeStatus::Container(container));
    facts.tasks.push(Arc::new(Task {
        service_id: key.to_owned(),
        node_id: node.to_owned(),
        spec: spec(key, source, &[]).task.map(|task| TaskSpec::clone(&task).into()),
        desired_state: TaskState::Running.into(),
        status: Some(TaskStatus { state: state.into(), runtime_status, ..TaskStatus::default() }),
        ..Task::default()
    }));
    facts
}

/// A service that mounts `shop_a`.
fn user(key: &str) -> DataUser {
    let volumes = vec!["shop_a".to_owned()];
    DataUser { service: format!("shop_{key}"), volumes, ..DataUser::default() }
}

fn job() -> DataUser {
    DataUser { is_job: true, ..user("job") }
}

/// `node` is the one that the user's constraint names, if any.
fn group(users: Vec<DataUser>, node: &str) -> DataGroup {
    let is_tied = |it: &DataUser| it.is_job || it.volumes.is_empty();
    DataGroup {
        name: "shop_a".to_owned(),
        needs_pin: node.is_empty() && users.iter().any(is_tied),
        constraints: Vec::from_iter((!node.is_empty()).then(|| format!("node.id=={node}"))),
        users,
        ..DataGroup::default()
    }
}

fn outcome(mut facts: Facts, group: DataGroup) -> String {
    facts.needs.groups = vec![group];
    let decision = match decide(&facts) {
        Ok(decision) => decision,
        Err(refusal) => return refusal.to_string(),
    };
    let place = match decision.placements.first() {
        Some(it) if it.is_pinned => format!("pinned to {}", it.node_id),
        Some(it) => format!("first on {}", it.node_id),
        None => "deployed".to_owned(),
    };
    [vec![place], decision.warnings].concat().join("; ")
}

#[track_caller]
fn check(facts: Facts, group: DataGroup, expected: &str) {
    let outcome = outcome(facts, group);
    assert!(outcome.contains(expected), "{outcome}");
}

#[test]
fn a_new_job_goes_to_the_node_that_has_the_volume() {
    let facts = with_service(swarm("ready", &[]), "db", "shop_a", &[]);
    let facts = with_task(facts, "db", "shop_a", "there", TaskState::Complete);
    check(facts, group(vec![user("db"), job()], ""), "pinned to there");
}

#[test]
fn a_pin_stays_and_is_otherwise_the_clients_manager() {
    let paths = vec!["/srv".to_owned()];
    let bound =
        || group(vec![DataUser { volumes: vec![], paths: paths.clone(), ..user("db") }], "");
    let pinned = |state, pin| with_service(swarm(state, &[]), "db", "/srv", &[pin]);
    check(swarm("ready", &[]), bound(), "pinned to here");
    check(pinned("ready", "node.id==there"), bound(), "pinned to there");
    check(pinned("down", "node.id==there"), bound(), "there, which is down or drained");
    check(pinned("ready", "node.id==lost"), bound(), "lost, which was removed");
    let returning = DataGroup { earlier_node_id: "other".to_owned(), ..bound() };
    check(swarm("ready", &[]), returning, "pinned to other");
}

#[test]
fn an_external_volume_must_exist() {
    let external_volumes = vec!["outer".to_owned()];
    let group = group(vec![DataUser { volumes: vec![], external_volumes, ..user("db") }], "");
    let mut facts = swarm("ready", &[]);
    facts.needs.node_volumes.push("outer".to_owned());
    check(facts, group.clone(), "pinned to here");
    check(swarm("ready", &[]), group, "services.db.volumes: here lacks the external volume outer");
}

#[test]
fn a_new_service_is_led_to_the_only_copy_with_data() {
    let renamed = || group(vec![user("renamed")], "");
    check(swarm("ready", &[]), renamed(), "deployed");
    check(swarm("ready", &[("here", "empty shop_a"), CURRENT]), renamed(), "first on there");
    check(swarm("ready", &[("here", "shop_a"), CURRENT]), renamed(), "is on here and there");
    let mut unlisted = swarm("ready", &[]);
    unlisted.needs.node_volumes.push("shop_a".to_owned());
    check(unlisted, renamed(), "first on here");
}

#[test]
fn a_service_is_led_to_its_volume_until_a_task_has_had_it() {
    for (mounted, expected) in [("shop_a", "deployed"), ("shop_b", "first on there")] {
        let facts = with_service(swarm("ready", &[CURRENT]), "db", "shop_a", &[]);
        let facts = with_task(facts, "db", mounted, "there", TaskState::Failed);
        check(facts, group(vec![user("db")], ""), expected);
    }
}

#[test]
fn a_service_gets_the_data_of_a_removed_one_or_is_refused() {
    let cases: [(_, _, &[_], _); _] = [
        ("db", "ready", &[CURRENT], "first on there"),
        ("db", "ready", &[("there", "empty shop_a"), EMPTY], "first on there"),
        ("db", "ready", &[CURRENT, OBSOLETE], "to use the copy on there"),
        ("db on there", "ready", &[CURRENT, OBSOLETE], "deployed"),
        ("db on other", "ready", &[CURRENT, OBSOLETE], "rename the service"),
        ("db", "ready", &[OBSOLETE], "there, which no longer has it"),
        ("db", "ready", &[MOVING], "deployed"),
        ("db", "ready", &[], "deployed"),
        ("db", "down", &[EMPTY], "must be up and active"),
        ("db", "removed", &[EMPTY], "deployed"),
        ("db", "removed", &[OBSOLETE], "deployed"),
        ("db on other", "removed", &[OBSOLETE], "remove the constraint for other"),
        ("db", "ready", &[MOVING, OBSOLETE], "to use the copy on there"),
        ("pg", "ready", &[CURRENT, EMPTY], "first on there"),
        ("pg", "ready", &[CURRENT, OBSOLETE], "is on other and there"),
        ("pg on other", "ready", &[CURRENT, OBSOLETE], "deployed"),
        ("pg", "ready", &[OBSOLETE], "first on other"),
        ("pg", "ready", &[MOVING], "may be in shop_a.old-x on there"),
        ("pg on other", "ready", &[MOVING], "may be in shop_a.old-x on there"),
        ("pg", "down", &[OBSOLETE], "is on other and there"),
        ("pg", "silent", &[OBSOLETE], "is on other and there"),
        ("pg", "removed", &[EMPTY], "a node that was removed"),
        ("pg on other", "removed", &[OBSOLETE], "deployed"),
    ];
    for (service, state, volumes, expected) in cases {
        let (key, node) = service.split_once(" on ").unwrap_or((service, ""));
        let outcome = outcome(after_removal(state, volumes), group(vec![user(key)], node));
        assert!(outcome.contains(expected), "{service}, {state}, {volumes:?}: {outcome}");
    }
}

#[test]
fn a_job_never_runs_before_its_data_has_arrived() {
    let running = || {
        with_task(after_removal("ready", &[CURRENT]), "x", "shop_a", "there", TaskState::Running)
    };
    let removed = || after_removal("removed", &[]);
    let cases = [
        (running(), "other", job(), true),
        (running(), "there", job(), false),
        (removed(), "", job(), true),
        (removed(), "other", job(), true),
        (removed(), "other", DataUser { is_stopped: true, ..job() }, false),
        (removed(), "", DataUser { after: vec!["shop_db".to_owned()], ..job() }, false),
        (after_removal("ready", &[CURRENT]), "", job(), false),
        (after_removal("ready", &[MOVING]), "", job(), true),
        (after_removal("ready", &[MOVING]), "there", job(), true),
        // A user has removed the volume, to start afresh.
        (after_removal("ready", &[]), "", job(), false),
    ];
    for (number, (facts, node, job, is_refused)) in cases.into_iter().enumerate() {
        let outcome = outcome(facts, group(vec![user("db"), job], node));
        assert_eq!(outcome.contains("can't run"), is_refused, "{number}: {outcome}");
        assert_eq!(outcome.contains("the job would run before"), is_refused, "{number}");
    }
}

#[test]
fn a_service_never_starts_without_data_that_may_exist() {
    let facts = with_task(swarm("ready", &[]), "x", "shop_a", "here", TaskState::Running);
    let facts = with_task(facts, "y", "shop_b", "there", TaskState::Running);
    let both = DataUser { volumes: vec!["shop_a".to_owned(), "shop_b".to_owned()], ..user("s") };
    check(facts, group(vec![both], "here"), "shop_b is on there; first move");

    let new = |node| group(vec![user("s")], node);
    check(swarm("down", &[]), new(""), "there is down");
    check(swarm("down", &[("here", "shop_a")]), new(""), "there is down");
    check(swarm("silent", &[]), new(""), "there has not listed its volumes");
    check(swarm("down", &[]), new("here"), "deployed");
}

#[test]
fn new_reports_are_awaited_only_for_a_volume_that_no_service_has() {
    let waits = |mut facts: Facts| {
        facts.needs.groups = vec![group(vec![user("pg")], "")];
        needs_reports(&facts)
    };
    assert!(waits(swarm("ready", &[])));
    assert!(waits(after_removal("ready", &[CURRENT])));
    assert!(!waits(Facts { records: vec![record(None, "there")], ..swarm("ready", &[]) }));
}

#[test]
fn a_copy_that_was_lost_with_its_node_is_named_when_another_is_used() {
    let with_record = |node| {
        let mut facts = after_removal("ready", &[CURRENT]);
        facts.records.push(record(Some("shop_pg"), node));
        outcome(facts, group(vec![user("db")], ""))
    };
    assert_eq!(with_record("here"), "first on there");
    assert!(with_record("gone").contains("shop_pg last had shop_a on a node that was removed"));
}

#[test]
fn a_deployer_learns_no_name_of_another_stack() {
    for (removed, expected) in [
        ("shop_db", "shop_db last had"),
        ("bank_db", "a service of another stack last had"),
        ("shop_eu_db", "a service of another stack last had"),
    ] {
        let mut facts = swarm("removed", &[]);
        facts.records.push(record(Some(removed), "there"));
        facts.needs.is_of_deployer = true;
        facts.needs.nested_stacks.push("shop_eu".to_owned());
        check(facts, group(vec![user("pg")], ""), expected);
    }
}

#[test]
fn only_a_pin_enters_the_specification() {
    let of_group = "service.labels.swarm.deploy.group==shop_a";
    let pin = "node.id==there";
    let applied = |is_pinned, keeps_placement, constraints: &[&str]| {
        let placement = DataPlacement {
            service: "shop_db".to_owned(),
            node_id: "there".to_owned(),
            is_pinned,
            ..DataPlacement::default()
        };
        let spec = Some(spec("db", "shop_a", constraints));
        let mut service = ServiceContent { spec, keeps_placement, ..ServiceContent::default() };
        Decision { placements: vec![placement], ..Decision::default() }.apply(&mut service).ok()?;
        Some((service.spec?, service.first_node_id))
    };
    let with =
        |constraints, first: &str| Some((spec("db", "shop_a", constraints), first.to_owned()));
    let pinned = [pin, of_group];
    assert_eq!(applied(true, false, &pinned[1..]), with(&pinned[..], ""));
    assert_eq!(applied(false, false, &pinned[1..]), with(&pinned[1..], "there"));
    // A deployer has no say in where an admin's service runs.
    assert_eq!(applied(true, true, &pinned), with(&pinned[..], ""));
    assert_eq!(applied(true, true, &pinned[1..]), None);
    assert_eq!(applied(false, true, &pinned[1..]), with(&pinned[1..], ""));
}

#[test]
fn a_cluster_volume_is_not_mounted_as_a_local_one() {
    let mut facts = Facts { cluster_volumes: ["shop_a".to_owned()].into(), ..swarm("ready", &[]) };
    facts.needs.groups = vec![DataGroup { users: vec![user("db")], ..DataGroup::default() }];
    assert!(decide(&facts).is_err_and(|it| it.0.contains("shop_a is a cluster volume")));
}

#[test]
fn a_service_gets_its_first_volumes_and_its_pin_where_it_runs() {
    for needs_pin in [false, true] {
        let facts = with_service(swarm("ready", &[]), "db", "", &[]);
        let mut facts = with_task(facts, "db", "", "there", TaskState::Running);
        let users = vec![DataUser { volumes: Vec::new(), ..user("db") }];
        facts.needs.groups = vec![DataGroup { users, needs_pin, ..DataGroup::default() }];
        assert_eq!(decide(&facts).expect("a decision").placements[0].node_id, "there");
    }
}

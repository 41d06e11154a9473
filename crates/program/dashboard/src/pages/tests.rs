//! What must hold for all pages.

use serde_json::{Value, json};
use swarm_client::objects::Info;
use swarm_status::{Lists, Snapshot};

use super::*;
use crate::action::{Action, Proposal};
use crate::route::Query;
use crate::view::{Dialog, Request};

const MARKUP: &str = "\"><script>";
const PASSWORD: &str = "hunter2";

fn list<T: serde::de::DeserializeOwned>(count: usize, object: impl Fn(usize) -> Value) -> Vec<T> {
    (0..count).map(|number| serde_json::from_value(object(number)).expect("an object")).collect()
}

fn id(number: usize) -> String {
    format!("{number:025}")
}

fn mirror(nodes: usize, services: usize, tasks: usize, text: &str) -> Mirror {
    mirror_with(Info::default(), [nodes, services, tasks], text)
}

/// Each service has its own network. `text` is in the fields that users and nodes choose.
fn mirror_with(info: Info, [nodes, services, tasks]: [usize; 3], text: &str) -> Mirror {
    let template = |network| {
        json!({
            "ContainerSpec": { "Image": text, "Env": [format!("{text}={PASSWORD}")] },
            "Networks": [{ "Target": id(network) }],
        })
    };
    let labels = json!({ text: text, "com.docker.stack.namespace": "shop" });
    let reports = list(
        nodes,
        |number| json!({ "NodeId": id(number), "Report": { "Volumes": [{ "Name": text }], "Usage": {} } }),
    );
    let lists = Lists {
        volumes: Vec::new(),
        observations: Some(swarm_proto::reports::Observations {
            nodes: reports,
            ..Default::default()
        }),
        nodes: list(nodes, |number| {
            json!({
                "ID": id(number), "Spec": { "Labels": labels }, "Status": { "State": "ready" },
                "Description": { "Hostname": format!("{text}{number}") },
            })
        }),
        services: list(services, |number| {
            json!({
                "ID": id(number), "PreviousSpec": {},
                "Spec": { "Name": format!("shop_web{number}"), "Labels": labels, "TaskTemplate": template(number) },
            })
        }),
        tasks: list(tasks, |number| {
            json!({
                "ID": id(number), "ServiceID": id(number % services), "NodeID": id(number % nodes), "Slot": number,
                "DesiredState": "running", "Status": { "State": if number == 0 { "failed" } else { "running" }, "Err": text },
            })
        }),
        networks: list(
            services,
            |number| json!({ "Id": id(number), "Name": text, "Scope": "swarm" }),
        ),
    };
    let tasks = Vec::new();
    let (tasks, lists) = (lists.tasks, Some(Lists { tasks, ..lists }));
    let mut mirror = Mirror::default();
    mirror.replace(Snapshot { info, expiry: Default::default(), lists }, Some(tasks));
    mirror
}

fn pages(mirror: &Mirror, view: &View) -> Vec<String> {
    let paths = "/ /findings /services /stacks/shop /services/shop_web0 /services/shop_web0/settings /nodes/ID /tasks/ID /networks /volumes /activity";
    paths
        .replace("ID", &id(0))
        .split(' ')
        .map(|path| render(mirror, &Route::parse(path), view).0)
        .collect()
}

#[test]
fn text_stays_text() {
    for page in pages(&mirror(2, 2, 4, MARKUP), &View::default()) {
        assert!(page.contains("&quot;&gt;&lt;script&gt;") && !page.contains("<script"), "{page}");
    }
}

#[test]
fn names_lose_their_control_characters() {
    for page in pages(&mirror(2, 2, 4, "a\u{1b}\u{202e}z"), &View::default()) {
        assert!(page.contains("a??z") && !page.contains(['\u{1b}', '\u{202e}']), "{page}");
    }
}

#[test]
fn a_dialog_says_when_its_subject_is_gone() {
    let before = mirror(2, 2, 4, "name");
    let after = mirror(1, 1, 4, "name");
    let lists = before.lists().expect("a swarm");
    for action in
        [Action::Restart(lists.services[1].id.clone()), Action::Drain(lists.nodes[1].id.clone())]
    {
        let proposal = Proposal::new(action, lists).expect("a subject");
        let view = View {
            dialog: Some(Dialog { proposal, request: Request::NotSent }),
            ..View::default()
        };
        let says_so =
            |mirror| render(mirror, &Route::Overview, &view).0.contains("has been removed");
        assert!(!says_so(&before) && says_so(&after));
    }
}

#[test]
fn environment_values_appear_only_on_request() {
    let mirror = mirror(2, 2, 4, "KEY");
    let count = |view| pages(&mirror, &view).iter().filter(|page| page.contains(PASSWORD)).count();
    assert_eq!(count(View::default()), 0);
    assert_eq!(count(View { shows_environment: true, ..View::default() }), 2);
}

#[test]
fn the_pages_of_a_large_swarm_are_small() {
    let mirror = mirror(1000, 100, 30_000, "name");
    assert!(pages(&mirror, &View::default()).iter().all(|page| page.len() < 150_000));
    let beyond_the_end =
        View { query: Query::parse(&format!("page={}", usize::MAX)), ..View::default() };
    assert!(
        render(&mirror, &Route::Overview, &beyond_the_end).0.contains("985 to 1000 of 1000 nodes")
    );
}

#[test]
fn a_user_is_offered_what_the_role_may_do() {
    let offers = ["Restart…", "/terminal", "environment values", "Drain…", "Check now", "/audit"];
    for (role, count) in [("admin", 6), ("deployer", 3), ("viewer", 0), ("unknown", 0)] {
        let info = json!({ "Swarm": { "User": { "Name": "a", "Role": role } } });
        let info = serde_json::from_value(info).expect("an object");
        let mirror = mirror_with(info, [1, 1, 2], "a");
        let all = pages(&mirror, &View::default()).concat();
        let offered: Vec<_> = offers.into_iter().filter(|offer| all.contains(offer)).collect();
        assert_eq!(offered, offers[..count], "{role}");
    }
}

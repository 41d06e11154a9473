use std::time::Instant;

use swarm_proto::proxy::Route;
use swarm_proto::v1::{
    Annotations, ContainerSpec, EndpointSpec, HttpTarget, Node, Secret, SecretSpec, Task, TaskSpec,
    TaskState, TaskStatus,
};

use swarm_task_rules::labels::http::ALLOW;

use super::*;
use crate::report;
use crate::traffic::Ledger;

/// A swarm with the proxy on the node `new`, and with the secret `users`.
fn swarm() -> Tables {
    let mut tables = Tables::default();
    let spec = Some(service::spec(Vec::new()));
    tables.create(Service { id: "proxy".into(), spec, ..Service::default() }).expect("new");
    tables.create(Node { id: "new".into(), ..Node::default() }).expect("new");
    add_proxy(&mut tables, "new");
    add_secret(&mut tables, "users", "ann:secret");
    tables
}

fn add_proxy(tables: &mut Tables, node: &str) {
    let spec = service::spec(Vec::new());
    let task = Task {
        id: node.into(),
        node_id: node.into(),
        service_id: "proxy".into(),
        service_annotations: spec.annotations,
        spec: spec.task,
        desired_state: TaskState::Running.into(),
        status: Some(TaskStatus { state: TaskState::Running.into(), ..TaskStatus::default() }),
        ..Task::default()
    };
    tables.create(task).expect("new");
}

fn add_secret(tables: &mut Tables, name: &str, data: &str) {
    let annotations = Some(Annotations { name: name.into(), ..Annotations::default() });
    let spec = Some(SecretSpec { annotations, data: data.into(), ..SecretSpec::default() });
    tables.create(Secret { id: name.into(), spec, ..Secret::default() }).expect("new");
}

/// `text` has the routes, and then the labels `swarm.http.*`, all separated by spaces.
fn spec(name: &str, text: &str) -> ServiceSpec {
    let text = format!("swarm.http.tls=off\tswarm.http={text}").replace(' ', " swarm.http.");
    let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
    let labels = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let annotations = Some(Annotations { name: name.into(), labels, ..Annotations::default() });
    let endpoint =
        Some(EndpointSpec { http: Some(HttpTarget::default()), ..EndpointSpec::default() });
    ServiceSpec { annotations, endpoint, ..ServiceSpec::default() }
}

/// Stores a service without a check, as an automatic rollback or another version does.
fn store(tables: &mut Tables, name: &str, text: &str) {
    let service = Service { id: name.into(), spec: Some(spec(name, text)), ..Service::default() };
    tables.create(service).expect("new");
}

/// The error, or nothing.
fn refusal(tables: &Tables, name: &str, text: &str) -> String {
    let current = tables.get::<Service>(name).map(|service| &**service);
    let settled = settle(tables, &mut spec(name, text), current, SystemTime::UNIX_EPOCH);
    settled.err().map_or_default(|error| error.to_string())
}

fn assert_verdicts(tables: &Tables, cases: &[(&str, &str, &str)]) {
    for (name, text, expected) in cases {
        let found = refusal(tables, name, text);
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{text}: {found}"
        );
    }
}

/// Each route with its service and the number of its users.
fn routing(tables: &Tables) -> Vec<String> {
    let shown = |Route { host, prefix, service_id, options, .. }| {
        let options = options.unwrap_or_default();
        let users =
            options.passwords.map_or_default(|passwords| format!(" {}", passwords.users.len()));
        format!("{host}{prefix} {service_id}{}{users}", options.service_id)
    };
    Routes::of(tables).routing(tables).routes.into_iter().map(shown).collect()
}

fn errors(tables: &Tables) -> String {
    let all = report::observe(tables, &Ledger::default(), Instant::now()).into_iter();
    all.filter(|route| !route.error.is_empty())
        .map(|route| format!("{}: {}\n", route.name, route.error))
        .collect()
}

#[test]
fn a_proxy_that_knows_no_options_finds_no_guarded_service() {
    for (option, expected) in
        [("password@b=secret:users", ""), ("allow@b=::1", ""), ("compress=on", "web")]
    {
        let mut tables = swarm();
        store(&mut tables, "web", &format!("a,b/x {option}"));
        let routes = Routes::of(&tables).routing(&tables).routes;
        assert_eq!(Vec::from_iter(routes.iter().map(|route| &route.service_id)), [expected; 2]);
    }
}

#[test]
fn a_fault_closes_a_route_and_is_reported() {
    let mut tables = swarm();
    add_secret(&mut tables, "broken", "ann:secret\nhunter2");
    store(
        &mut tables,
        "web",
        "a password@/1=secret:users password@/2=secret:broken password@/3=secret:gone",
    );
    store(&mut tables, "later", "a,a/4 unknown=1");
    assert_eq!(routing(&tables), ["a web", "a/1 web 1", "a/2 web 0", "a/3 web 0", "a/4 later 0"]);
    let errors = errors(&tables);
    for expected in [
        "a/2: secret broken is no list of passwords: line 2",
        "a/3: secret gone not found",
        "no such label",
    ] {
        assert!(errors.contains(expected), "{errors}");
    }
    assert!(!errors.contains("a/1") && !errors.contains("hunter2"), "{errors}");
}

#[test]
fn scopes_and_redirects_compete_for_routes_in_any_case() {
    let mut tables = swarm();
    store(&mut tables, "lower", "a/admin redirect-from=w");
    store(&mut tables, "upper", "a/ADMIN");
    let users = String::from_iter((0..1000).map(|number| format!("user{number}:secret\n")));
    add_secret(&mut tables, "many", &users);
    let hosts = String::from_iter((0..50).map(|number| format!("h{number},")));
    assert_verdicts(
        &tables,
        &[
            ("upper", "a/ADMIN compress=on", ""),
            ("web", "a", ""),
            ("web", "a/Admin", "a/Admin belongs to another service"),
            ("web", "a password@/Admin=secret:users", "a/Admin belongs to another service"),
            ("web", "w", "w belongs to another service"),
            ("web", "b redirect-from=w", "w belongs to another service"),
            ("web", "b redirect-from=a", ""),
            ("web", "w/x redirect-from=a", "redirect w back to a"),
            ("web", "b password=secret:gone", "secret gone not found"),
            ("web", "b password=secret:many", ""),
            ("web", &format!("{hosts} password=secret:many"), "bytes in all"),
        ],
    );
}

#[test]
fn no_scope_takes_requests_from_another_service() {
    let mut tables = swarm();
    store(&mut tables, "api", "a/api,*.t/api password=secret:users");
    store(&mut tables, "blog", "b timeout@/x/y=1s");
    assert_verdicts(
        &tables,
        &[
            ("web", "a timeout@/api/slow=1s", "from the route a/api of another service"),
            ("web", "*.t compress@a.t=on", "from the route *.t/api of another service"),
            ("web", "*.t compress@a.t/api/x=on", "from the route *.t/api of another service"),
            ("web", "b/x", "would take requests from the route b/x;"),
            ("web", "a,a/api/slow timeout@/api/slow=1s", ""),
            ("web", "a timeout@/apis=1s", ""),
            ("web", "a.t timeout@/api/slow=1s", ""),
            ("web", "*.t compress@a.t/x=on", ""),
            ("web", "b/x/y/z", ""),
        ],
    );
    store(&mut tables, "rolled-back", "b/x");
    assert_verdicts(
        &tables,
        &[("rolled-back", "b/x compress=on", ""), ("blog", "b timeout@/x/y=2s", "")],
    );
}

#[test]
fn a_secret_with_passwords_stays_readable_while_it_is_in_use() {
    let mut tables = swarm();
    store(&mut tables, "web", "a password@/x=secret:Users");
    let check = |tables: &Tables| check_secret(tables, "users", SystemTime::UNIX_EPOCH);
    assert!(check(&tables).is_ok());
    tables.delete::<Secret>("users").expect("stored");
    std::assert_matches!(check(&tables), Err(RouteError::PasswordsInUse(..)));
    add_secret(&mut tables, "users", "ann:$apr1$salt$hash");
    std::assert_matches!(check(&tables), Err(RouteError::BadPasswords(..)));
}

#[test]
fn the_certificate_of_one_host_is_checked_and_kept_like_that_of_all() {
    let mut tables = swarm();
    let labels = "a.t tls=acme redirect-from=w.t tls@w.t=secret:www";
    assert_verdicts(&tables, &[("web", labels, "secret www not found")]);
    store(&mut tables, "web", labels);
    assert_eq!(Vec::from_iter(Routes::of(&tables).acme_names()), ["a.t"]);
    let removed = check_secret(&tables, "www", SystemTime::UNIX_EPOCH);
    std::assert_matches!(removed, Err(RouteError::SecretInUse(..)));
}

#[test]
fn a_guard_on_the_containers_is_refused() {
    for name in ["swarm.http.allow@/x", "swarm.htp.allow"] {
        let labels = [(name.to_owned(), "::1".to_owned())].into();
        let runtime =
            Some(Runtime::Container(ContainerSpec { labels, ..ContainerSpec::default() }));
        let task = Some(TaskSpec { runtime, ..TaskSpec::default() }.into());
        let settled = settle(
            &swarm(),
            &mut ServiceSpec { task, ..spec("web", "a") },
            None,
            SystemTime::UNIX_EPOCH,
        );
        assert!(matches!(settled, Err(RouteError::MisplacedGuard(ALLOW))), "{name}");
    }
}

#[test]
fn the_dashboard_has_its_host_to_itself() {
    let mut tables = swarm();
    store(&mut tables, "api", "old.test/api");
    assert_verdicts(
        &tables,
        &[(dashboard::SERVICE, "old.test", "can't share"), (dashboard::SERVICE, "ops.test", "")],
    );
    store(&mut tables, dashboard::SERVICE, "ops.test");
    assert_verdicts(
        &tables,
        &[
            ("shop_web", "ops.test/login", "can't share"),
            ("shop_web", "www.ops.test/login", ""),
            (dashboard::SERVICE, "ops.test allow=10.0.0.0/8", ""),
        ],
    );
    store(&mut tables, "rolled-back", "ops.test/app.js");
    let routes = Routes::of(&tables).0;
    assert_eq!(routes.keys().filter(|route| route.host == "ops.test").count(), 1);
}

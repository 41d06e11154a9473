use swarm_proto::v1::node_status::State;
use swarm_proto::v1::{
    Annotations, Endpoint, EndpointSpec, NodeDescription, NodeStatus, Task, TaskSpec,
};

use super::*;

fn port(published_port: u32, mode: PublishMode) -> PortConfig {
    PortConfig { published_port, publish_mode: mode.into(), ..PortConfig::default() }
}

fn endpoint(port: PortConfig) -> Option<Endpoint> {
    Some(Endpoint { ports: vec![port], ..Endpoint::default() })
}

/// A service has the ingress port 80, and a task on the node `a` has 81 in host mode.
fn tables() -> Tables {
    let mut tables = Tables::default();
    for id in ["a", "b"] {
        let mut description = NodeDescription { hostname: id.into(), ..Default::default() };
        description.state_level();
        let status = Some(NodeStatus { state: State::Ready.into(), ..NodeStatus::default() });
        let node =
            Node { id: id.into(), description: Some(description), status, ..Node::default() };
        tables.create(node).expect("a node");
    }
    let service = Service {
        id: "s".into(),
        endpoint: endpoint(port(80, PublishMode::Ingress)),
        ..Service::default()
    };
    tables.create(service).expect("a service");
    let endpoint = endpoint(port(81, PublishMode::Host));
    let task = Task { id: "t".into(), node_id: "a".into(), endpoint, ..Task::default() };
    tables.create(task).expect("a task");
    tables
}

/// The service runs on the node `b`.
fn spec(ports: Vec<PortConfig>, on_loopback: Option<&str>) -> ServiceSpec {
    let labels =
        on_loopback.map(|it| (loopback::LABEL.to_owned(), it.to_owned())).into_iter().collect();
    let placement = Placement { constraints: vec!["node.id==b".into()], ..Placement::default() };
    ServiceSpec {
        annotations: Some(Annotations { name: "git".into(), labels, ..Annotations::default() }),
        endpoint: Some(EndpointSpec { ports, ..EndpointSpec::default() }),
        task: Some(TaskSpec { placement: Some(placement), ..TaskSpec::default() }.into()),
        ..ServiceSpec::default()
    }
}

/// The refusal or the warnings, if `a` says that all ports are taken, and `b` that none is or nothing.
fn outcome(spec: &ServiceSpec, has_b_answered: bool) -> String {
    let tables = tables();
    let claims = claims(&tables, [spec]);
    let mut answers =
        Answers::from([("a".into(), claims.iter().map(|it| it.port.clone()).collect())]);
    answers.extend(has_b_answered.then(|| ("b".into(), Vec::new())));
    judge(&tables, &claims, &answers).map_or_else(|it| it.0, |warnings| warnings.join("\n"))
}

#[test]
fn a_new_port_is_refused_if_a_program_has_it_where_it_would_answer() {
    use PublishMode::{Host, Ingress};
    for (spec, has_b_answered, expected) in [
        (
            spec(vec![port(22, Ingress)], None),
            true,
            "git: a program or a container on a uses the port 22/tcp",
        ),
        (spec(vec![], Some("[::1]:53:53/udp")), true, "on a uses the port [::1]:53/udp"),
        (spec(vec![port(22, Host)], None), true, ""),
        (spec(vec![port(22, Host)], None), false, "no program uses 22/tcp on b"),
        (spec(vec![port(80, Ingress), port(0, Ingress)], None), false, ""),
        (spec(vec![], Some("127.0.0.1:80:80")), true, ""),
        (spec(vec![port(81, Ingress)], None), true, ""),
    ] {
        let text = outcome(&spec, has_b_answered);
        assert!(
            text.contains(expected) && text.is_empty() == expected.is_empty(),
            "{expected}: {text}"
        );
    }
}

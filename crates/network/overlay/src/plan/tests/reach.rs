//! Who reaches a task that is still starting, and a port on a loopback address.

use swarm_proto::v1::LoopbackPort;

use super::*;

/// The values of a map for IPv4.
fn values(entries: &Entries, name: &str) -> String {
    let shown = entries.iter().filter_map(|entry| match entry {
        (Key::Element(set, _), Value::Bytes(value)) if set.name().name == name => {
            Some(set.show_value(value))
        }
        _ => None,
    });
    Vec::from_iter(shown).join(", ")
}

#[test]
fn a_starting_task_gets_its_own_connections_and_others_only_while_none_serves() {
    for (of, other, backends, selves) in [
        (1, State::Starting, "10.0.0.1", ""),
        (2, State::Starting, "10.0.0.5, 10.0.0.6", "10.0.0.5"),
        (2, State::Serving, "10.0.0.6", "10.0.0.5"),
        (2, State::Draining, "10.0.0.5", "10.0.0.5"),
        (3, State::Starting, "10.0.0.1", "10.0.0.5"),
    ] {
        let remote = EndpointRecord { has_started: true, ..endpoint(6, of, 2, other) };
        let tasks = vec![endpoint(5, of, 1, State::Starting), remote];
        let mut frame = snapshot(network(false, false), tasks);
        frame.networks[0].services = vec![service(of)];
        let entries = planned(frame, &[local(5, None)].into(), all_entries);
        assert_eq!(values(&entries, "backends4"), backends, "{of} {other:?}");
        assert_eq!(values(&entries, "selves4"), selves, "{of} {other:?}");
    }
}

#[test]
fn a_private_target_never_serves_a_public_port() {
    let on = |address: &str| LoopbackPort {
        address: address.to_owned(),
        protocol: Protocol::Udp.into(),
        published_port: 8001,
        target_port: 9,
    };
    let loopback_ports = vec![on("127.0.0.1"), on("::1"), on("192.0.2.1")];
    let private = EndpointRecord {
        ports: Vec::new(),
        loopback_ports: loopback_ports.clone(),
        ..endpoint(5, 1, 2, State::Serving)
    };
    let mut frame =
        snapshot(network(true, false), vec![private, endpoint(6, 1, 2, State::Serving)]);
    let look = |frame: &Frame| {
        planned(frame.clone(), &Locals::new(), |plan| {
            let addresses = plan.ports().into_iter().map(|port| format!("{:?}", port.loopback));
            (Vec::from_iter(addresses).join(" "), values(&all_entries(plan), "backends4"))
        })
    };
    assert_eq!(look(&frame), ("None".into(), "10.0.0.6 . 80".into()));
    frame.networks[0].services =
        vec![ServiceRecord { ports: Vec::new(), loopback_ports, ..service(1) }];
    assert_eq!(
        look(&frame),
        ("Some(127.0.0.1) Some(::1)".into(), "10.0.0.5 . 9, 10.0.0.6 . 80".into())
    );
}

//! Virtual IPs and published ports.

use super::*;

fn world() -> World {
    let mut world = World::new();
    world.network("ingress", "ingress");
    world.network("a", "");
    world.network("b", "");
    world
}

#[test]
fn updates_keep_what_they_do_not_change() {
    let mut world = world();
    let udp = PortConfig { protocol: port_config::Protocol::Udp.into(), ..port(0, 53) };
    for (networks, ports, expect) in [
        (&[][..], vec![], ""),
        (&["a", "a"], vec![host_port(30000)], "10.0.0.2/24 30000:80"),
        (&["a"], vec![port(0, 80), port(30002, 1)], "10.255.0.2/16 10.0.0.2/24 30001:80 30002:1"),
        (
            &["b", "a"],
            vec![port(0, 81), port(0, 80), port(0, 80), udp],
            "10.255.0.2/16 10.0.1.2/24 10.0.0.2/24 30003:81 30001:80 30004:80 30000:53",
        ),
        (&["b"], vec![port(0, 81), port(30003, 9)], "10.255.0.2/16 10.0.1.2/24 30005:81 30003:9"),
        (&["a"], vec![], "10.0.0.2/24"),
    ] {
        world.service("s", networks, ports);
        world.settle();
        assert_eq!(world.endpoint("s"), expect);
        world.fail_over();
        assert_eq!(world.settle(), 0, "a new leader changes nothing");
        world.wait(60);
    }
}

#[test]
fn a_service_without_ports_or_networks_has_no_endpoint() {
    let mut world = world();
    world.service("s", &[], vec![]);
    assert_eq!(world.settle(), 0);
}

#[test]
fn round_robin_services_have_no_virtual_ip() {
    let mut world = world();
    world.service("s", &["a"], vec![]);
    world.settle();
    world.change("s", |service: &mut Service| {
        let endpoint = service.spec.get_or_insert_default().endpoint.get_or_insert_default();
        endpoint.set_mode(endpoint_spec::ResolutionMode::Dnsrr);
    });
    world.task("t", "s");
    world.settle();
    assert_eq!((world.endpoint("s"), world.outcome("t")), (String::new(), "10.0.0.3/24".into()));
}

#[test]
#[expect(deprecated, reason = "the subject of this test")]
fn the_deprecated_field_attaches_networks() {
    let mut world = world();
    let spec = ServiceSpec { networks: on(&["a"]).networks, ..Default::default() };
    world.put(Service { id: "s".into(), spec: Some(spec), ..Default::default() });
    world.task("t", "s");
    world.settle();
    assert_eq!([world.endpoint("s"), world.outcome("t")], ["10.0.0.2/24", "10.0.0.3/24"]);
}

#[test]
fn a_service_without_a_virtual_ip_says_so_on_its_tasks() {
    let mut world = world();
    world.network("tiny", "subnet=10.9.0.0/29");
    (0..5).for_each(|number| world.service(&format!("other{number}"), &["tiny"], vec![]));
    world.service("s", &["tiny"], vec![]);
    world.task("t", "s");
    world.settle();
    let reason = "the service has no virtual IP: network tiny has no free address in 10.9.0.0/29";
    assert_eq!(world.outcome("t"), reason);
    world.delete::<Service>("other0");
    world.delete::<Service>("other1");
    world.wait(2);
    assert_eq!([world.endpoint("s"), world.outcome("t")], ["10.9.0.2/29", "10.9.0.3/29"]);
}

#[test]
fn a_rollback_to_a_port_that_was_taken_waits_for_it() {
    let mut world = world();
    world.service("owner", &[], vec![port(80, 80)]);
    world.settle();
    world.service("late", &[], vec![port(80, 81)]);
    world.task("t", "late");
    world.settle();
    let reason = "port '80' is already in use by service 'owner' (owner) as an ingress port";
    assert_eq!(world.outcome("t"), reason);
    world.service("owner", &[], vec![]);
    world.settle();
    assert_eq!(
        [world.endpoint("late"), world.outcome("t")],
        ["10.255.0.3/16 80:81", "10.255.0.4/16"]
    );
}

#[test]
fn open_ports_run_out() {
    let mut world = world();
    world.service("s", &[], (1..=2769).map(|target| port(0, target)).collect());
    world.task("t", "s");
    world.settle();
    assert_eq!(world.outcome("t"), "no TCP port from 30000 to 32767 is free");
}

#[test]
fn a_task_that_survives_a_rollback_learns_the_new_number_of_its_port() {
    let mut world = world();
    world.service("s", &[], vec![port(0, 80)]);
    world.task("t", "s");
    for ports in [vec![], vec![port(0, 80)]] {
        world.settle();
        world.service("s", &[], ports);
    }
    world.settle();
    assert_eq!(world.get::<Task>("t").endpoint.expect("copied").ports, [port(30001, 80)]);
}

#[test]
fn a_port_on_a_loopback_address_is_never_public_and_shares_its_number_with_nobody() {
    let mut world = world();
    world.service("s", &[], vec![]);
    world.change("s", |service: &mut Service| {
        let labels =
            &mut service.spec.get_or_insert_default().annotations.get_or_insert_default().labels;
        labels.insert("swarm.loopback".to_owned(), "127.0.0.1:30000:80".to_owned());
    });
    world.settle();
    assert_eq!(world.endpoint("s"), "10.255.0.2/16");
    assert_eq!(world.get::<Service>("s").endpoint.unwrap_or_default().loopback_ports.len(), 1);
    world.service("t", &[], vec![port(30000, 80), port(0, 81)]);
    world.settle();
    assert_eq!(world.endpoint("t"), "10.255.0.3/16 30001:81");
}

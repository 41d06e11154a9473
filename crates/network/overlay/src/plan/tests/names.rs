//! The names of tasks that don't serve, and of slots.

use swarm_dns::Claim;

use super::*;

#[test]
fn a_task_has_its_names_once_it_has_started() {
    for case @ (node, state, has_started, claim) in [
        (2, State::Starting, false, Claim::Vacant),
        (2, State::Starting, true, Claim::Started),
        (2, State::Serving, true, Claim::Serving),
        (2, State::Draining, true, Claim::Vacant),
        (1, State::Starting, false, Claim::Vacant),
        (1, State::Starting, true, Claim::Started),
    ] {
        let record = EndpointRecord { has_started, ..endpoint(5, 1, node, state) };
        let locals = (node == 1 && has_started).then(|| local(5, None)).into_iter().collect();
        let frame = snapshot(network(false, false), vec![record]);
        let zone = planned(frame, &locals, |plan| plan.zone());
        assert_eq!(zone["10.0.0.5"].claim, claim, "{case:?}");
    }
}

#[test]
fn the_names_of_slots_are_no_aliases() {
    let mut frame = snapshot(network(false, false), Vec::new());
    frame.networks[0].services[0].aliases = vec!["www".into()];
    frame.networks[0].services[0].slot_names = vec!["db2".into()];
    let zone = planned(frame, &Locals::new(), |plan| plan.zone());
    assert_eq!(zone["service s1"].names, ["web1", "www"]);
    assert_eq!(zone["slots s1"].names, ["web1", "db2"]);
    assert_eq!(zone["slots s1"].claim, Claim::Vacant);
    assert!(zone["subnets"].subnets.contains(&(address(0).into(), 24)));
}

#[test]
fn an_alias_does_not_hide_the_host_name_of_a_task_that_is_not_ready() {
    for case @ (state, has_started, is_alias) in [
        (State::Starting, false, true),
        (State::Starting, true, false),
        (State::Serving, false, true),
    ] {
        let record = EndpointRecord { has_started, ..endpoint(5, 1, 2, state) };
        let mut frame = snapshot(network(false, false), vec![record]);
        frame.networks[0].services[0].aliases = vec!["task5".into()];
        frame.networks[0].services[0].slot_names = vec!["task5".into()];
        let zone = planned(frame, &Locals::new(), |plan| plan.zone());
        assert_eq!(zone["service s1"].names.contains(&"task5".to_owned()), is_alias, "{case:?}");
    }
}

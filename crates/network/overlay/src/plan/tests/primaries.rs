//! Services whose probe selects a primary.

use swarm_dns::Claim;
use swarm_proto::endpoints::endpoint_record::Role;

use super::*;

fn frame(node: u32, state: State, role: Role) -> Frame {
    let record =
        EndpointRecord { role: role.into(), has_started: true, ..endpoint(5, 1, node, state) };
    snapshot(network(false, false), vec![record])
}

#[test]
fn a_replica_has_its_names_but_gets_no_connections() {
    for case @ (node, state, role, passes_here, serves, is_named) in [
        (2, State::Serving, Role::Primary, None, true, true),
        (2, State::Starting, Role::Replica, None, false, true),
        (2, State::Starting, Role::Unavailable, None, false, false),
        (1, State::Starting, Role::Replica, Some(false), false, true),
        // The node knows of a change before the managers do.
        (1, State::Starting, Role::Replica, Some(true), true, true),
        (1, State::Serving, Role::Primary, Some(false), false, true),
    ] {
        let locals = passes_here.map(|passes| local(5, Some(passes))).into_iter().collect();
        let (backends, zone) = planned(frame(node, state, role), &locals, |plan| {
            (plan.reachable(&service(1)).len(), plan.zone())
        });
        assert_eq!(backends, usize::from(serves), "{case:?}");
        assert_eq!(zone["tasks s1"].addresses.len(), usize::from(is_named), "{case:?}");
        assert_eq!(zone["10.0.0.5"].claim == Claim::Serving, is_named, "{case:?}");
    }
}

#[test]
fn a_former_primary_loses_its_connections_once() {
    let parts = BTreeSet::from([Part::Endpoint(address(5))]);
    for (now, is_reset) in [
        (frame(2, State::Draining, Role::Primary), false),
        (frame(2, State::Starting, Role::Primary), false),
        (frame(2, State::Starting, Role::Replica), true),
        (frame(2, State::Draining, Role::Unavailable), true),
        (snapshot(network(false, false), Vec::new()), true),
    ] {
        let mut primaries = Primaries::default();
        planned(frame(2, State::Serving, Role::Primary), &Locals::new(), |plan| {
            assert!(primaries.follow_all(&plan).is_empty());
        });
        planned(now.clone(), &Locals::new(), |plan| {
            assert_eq!(primaries.follow(&plan, &parts).len(), usize::from(is_reset), "{now:?}");
            assert!(primaries.follow(&plan, &parts).is_empty(), "{now:?}");
        });
    }
    planned(frame(2, State::Starting, Role::Replica), &Locals::new(), |plan| {
        assert_eq!(Primaries::default().follow_all(&plan), [address(5)].into());
    });
}

//! The addresses of tasks and of attached containers.

use super::*;

const FULL: &str = "network net has no free address in 10.1.0.0/29";

/// A network with a service, and addresses for four tasks.
fn small(tasks: &[&str]) -> World {
    let mut world = World::new();
    world.network("net", "subnet=10.1.0.0/29");
    world.service("s", &["net"], vec![]);
    tasks.iter().for_each(|id| world.task(id, "s"));
    world.settle();
    world
}

fn attach(world: &mut World, id: &str, addresses: &[&str]) -> String {
    let mut spec = on(&["net"]);
    spec.runtime = Some(task_spec::Runtime::Attachment(NetworkAttachmentSpec::default()));
    spec.networks[0].addresses = addresses.iter().map(|it| (*it).into()).collect();
    let desired_state = TaskState::Running.into();
    world.put(Task { id: id.into(), spec: Some(spec.into()), desired_state, ..Default::default() });
    world.settle();
    world.outcome(id)
}

#[test]
fn a_task_gets_copies_of_its_networks_and_of_the_endpoint() {
    let mut world = World::new();
    world.network("ingress", "ingress");
    world.network("net", "ipv6");
    world.put(network("local", "driver=bridge"));
    world.service("s", &["local", "net"], vec![port(0, 80), host_port(81)]);
    ["t", "unwanted"].into_iter().for_each(|id| world.task(id, "s"));
    world.change("unwanted", |task: &mut Task| task.set_desired_state(TaskState::Remove));
    world.settle();
    let task: Task = world.get("t");
    let networks: Vec<_> =
        task.networks.iter().flat_map(|it| it.network.as_deref().cloned()).collect();
    assert_eq!(networks, ["ingress", "local", "net"].map(|id| world.get::<Network>(id)));
    assert_eq!(world.outcome("t"), "10.255.0.3/16 10.0.0.3/24");
    assert_eq!(task.endpoint, world.get::<Service>("s").endpoint);
    let status = task.status.expect("set");
    assert_eq!((status.state(), &*status.message), (TaskState::Pending, "pending task scheduling"));
    assert_eq!(world.get::<Task>("unwanted").status, None);
}

#[test]
fn addresses_come_from_the_ranges_and_skip_reserved_ones() {
    let mut world = World::new();
    let first = "subnet=10.1.0.0/24 range=10.1.0.8/30 gateway=10.1.0.1 aux=10.1.0.9";
    world.network(
        "net",
        &format!("{first} subnet=10.2.0.0/30 ipv6 subnet=fd01::/64 aux=fd01::a01:a"),
    );
    let given = ["a", "b", "c"].map(|id| attach(&mut world, id, &[]));
    assert_eq!(given, ["10.1.0.8/24", "10.1.0.11/24", "10.2.0.2/30"]);
    let full = "network net has no free address in 10.1.0.0/24 (range 10.1.0.8/30), 10.2.0.0/30";
    assert_eq!(attach(&mut world, "d", &[]), full);
    assert_eq!(attach(&mut world, "e", &["10.1.0.99"]), "10.1.0.99/24");
}

/// moby#43052: Docker also gives each node an address.
#[test]
fn a_subnet_of_256_addresses_carries_252_tasks_on_any_number_of_nodes() {
    let mut world = World::new();
    world.network("net", "");
    world.service("s", &["net"], vec![]);
    (0..100).for_each(|number| world.put(own_node(&format!("n{number}"))));
    for number in 1..=255 {
        let id = format!("t{number}");
        world.task(&id, "s");
        world.settle();
        if number <= 252 {
            assert_eq!(world.outcome(&id), format!("10.0.0.{}/24", number + 2));
            world.report(&id, &format!("n{}", number % 100), TaskState::Running);
        }
    }
    assert_eq!(world.outcome("t255"), "network net has no free address in 10.0.0.0/24");
}

#[test]
fn an_address_is_held_until_its_task_has_ended_and_the_followers_know() {
    let mut world = small(&["a", "b", "c", "d", "e"]);
    world.report("b", "n", TaskState::Running);
    world.change("b", |task: &mut Task| task.set_desired_state(TaskState::Shutdown));
    world.wait(3600);
    assert_eq!((world.outcome("e"), world.allocator.awaits_followers()), (FULL.into(), false));
    world.report("b", "n", TaskState::Shutdown);
    world.now += Duration::from_secs(3600);
    world.allocator.resync(world.now, &world.tables);
    world.settle();
    assert_eq!((world.outcome("e"), world.allocator.awaits_followers()), (FULL.into(), true));
    assert_eq!(world.allocator.wakeup(), None);
    world.wait(0);
    assert_eq!(world.outcome("e"), "10.1.0.4/29");
    assert_eq!(world.get::<Task>("e").status.expect("set").err, "");
}

#[test]
fn with_a_stock_node_an_address_also_waits_for_gossip() {
    let mut world = small(&["a", "b", "c", "d", "e"]);
    world.put(stock_node("stock"));
    world.report("b", "n", TaskState::Shutdown);
    world.wait(31);
    assert_eq!(world.outcome("e"), FULL);
    assert_eq!(world.allocator.wakeup(), Some(world.now + Duration::from_secs(1)));
    world.wait(1);
    assert_eq!(world.outcome("e"), "10.1.0.4/29");
}

#[test]
fn a_new_leader_waits_for_the_followers_and_continues_the_turn() {
    for (has_stock_node, expect) in [(false, "10.1.0.3/29"), (true, FULL)] {
        let mut world = small(&["a", "b", "c"]);
        if has_stock_node {
            world.put(stock_node("stock"));
        }
        world.delete::<Task>("a");
        world.fail_over();
        ["d", "e"].into_iter().for_each(|id| world.task(id, "s"));
        world.settle();
        assert_eq!(world.outcome("d"), "network net waits for the nodes to find the new leader");
        assert!(world.allocator.awaits_followers());
        world.wait(0);
        assert_eq!([world.outcome("d"), world.outcome("e")], ["10.1.0.6/29", expect]);
        world.wait(32);
        assert_eq!(world.outcome("e"), "10.1.0.3/29");
    }
}

#[test]
fn a_clock_that_is_set_back_does_not_prolong_the_wait() {
    let mut world = small(&["a", "b", "c", "d", "e"]);
    world.put(stock_node("stock"));
    world.delete::<Task>("a");
    world.now -= Duration::from_secs(3600);
    world.allocator.resync(world.now, &world.tables);
    world.wait(32);
    assert_eq!(world.outcome("e"), "10.1.0.3/29");
}

#[test]
fn a_task_takes_no_address_while_another_network_is_full_or_missing() {
    let mut world = small(&["a", "b", "c"]);
    world.network("other", "");
    world.service("two", &["other", "net"], vec![]);
    world.service("lost", &["other", "gone"], vec![]);
    world.task("t", "two");
    world.task("u", "lost");
    world.settle();
    assert_eq!([world.outcome("t"), world.outcome("u")], [FULL, "network gone not found"]);
    world.network("gone", "");
    world.settle();
    assert_eq!(world.outcome("u"), "10.0.0.4/24 10.0.1.3/24");
}

#[test]
fn attachments_get_the_address_that_they_ask_for() {
    let mut world = small(&["a"]);
    assert_eq!(attach(&mut world, "own", &["10.1.0.6/29"]), "10.1.0.6/29");
    assert_eq!(world.get::<Task>("own").status.expect("set").state(), TaskState::Assigned);
    for (addresses, expect) in [
        (&["10.1.0.3"][..], "address 10.1.0.3 is already in use in network net"),
        (&["10.1.0.2"], "address 10.1.0.2 is already in use in network net"),
        (&["10.1.0.1"], "address 10.1.0.1 is reserved in network net"),
        (&["10.2.0.1"], "address 10.2.0.1 is not in 10.1.0.0/29, the addresses of network net"),
        (&["x"], "invalid address \"x\""),
        (&["fd00::1"], "the IPv6 address follows from the IPv4 address"),
        (&["10.1.0.4", "10.1.0.5"], "only one IPv4 address"),
    ] {
        let outcome = attach(&mut world, "refused", addresses);
        assert!(outcome.contains(expect), "{outcome}");
        world.delete::<Task>("refused");
    }
    world.delete::<Task>("own");
    assert_eq!(attach(&mut world, "restarted", &["10.1.0.6"]), "10.1.0.6/29");
}

#[test]
fn an_attachment_waits_without_a_reason_for_an_address_that_is_about_to_be_free() {
    let mut world = small(&["a", "b", "c", "d"]);
    world.delete::<Task>("a");
    assert_eq!(attach(&mut world, "x", &[]), "");
    world.wait(2);
    assert_eq!(world.outcome("x"), "10.1.0.3/29");
}

#[test]
fn the_cost_follows_the_change() {
    let mut world = World::new();
    world.network("net", "subnet=10.1.0.0/19");
    world.service("s", &["net"], vec![]);
    (0..10_000).for_each(|number| world.task(&format!("t{number:05}"), "s"));
    assert_eq!(world.settle(), 10_001);
    // One of the 1,812 tasks that wait gets the address, and no other is written.
    world.delete::<Task>("t00000");
    world.follow();
    assert_eq!(world.allocator.plan(world.now, &world.tables).len(), 1);
    assert!(!world.allocator.is_behind());
}

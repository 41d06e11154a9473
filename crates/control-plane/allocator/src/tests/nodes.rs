//! The numbers of our nodes, and the attachments of stock engines.

use super::*;

fn join(world: &mut World, id: &str) -> u32 {
    world.put(own_node(id));
    world.settle();
    world.get::<Node>(id).number
}

#[test]
fn numbers_are_stable_and_not_reused_soon() {
    let mut world = World::new();
    assert_eq!(["a", "b", "c"].map(|id| join(&mut world, id)), [1, 2, 3]);
    world.delete::<Node>("c");
    assert_eq!(join(&mut world, "d"), 4);
    world.delete::<Node>("d");
    world.change("c", |cluster: &mut Cluster| {
        cluster.blacklisted_certificates =
            ["c", "d"].map(|id| (id.into(), Default::default())).into();
    });
    world.fail_over();
    assert_eq!(world.settle(), 0);
    assert_eq!(join(&mut world, "e"), 5);
}

#[test]
fn stock_engines_have_an_attachment_for_each_network_of_their_tasks() {
    let mut world = World::new();
    let attached = |world: &mut World, id| {
        world.settle();
        addresses(&world.get::<Node>(id).attachments)
    };
    world.put(stock_node("stock"));
    world.network("ingress", "ingress");
    world.network("net", "");
    world.service("s", &["net"], vec![]);
    world.task("t", "s");
    assert_eq!(attached(&mut world, "stock"), "10.255.0.2/16");
    assert_eq!(world.get::<Node>("stock").number, 0);
    world.report("t", "stock", TaskState::Assigned);
    assert_eq!(attached(&mut world, "stock"), "10.255.0.2/16 10.0.0.4/24");
    world.delete::<Network>("ingress");
    assert_eq!(attached(&mut world, "stock"), "10.0.0.4/24");
    world.report("t", "stock", TaskState::Failed);
    assert_eq!(attached(&mut world, "stock"), "");
}

#[test]
fn our_nodes_get_an_ingress_address_with_the_first_stock_engine_while_they_leave_half_of_the_subnet()
 {
    let mut world = World::new();
    let join = |world: &mut World, id: &str| world.put(own_node(id));
    let count = |world: &mut World| {
        world.settle();
        world.tables.iter::<Node>().filter(|node| node.ingress_attachment().is_some()).count()
    };
    world.network("ingress", "ingress");
    world.change("ingress", |network: &mut Network| {
        network.ipam.get_or_insert_default().configs[0].subnet = "10.255.0.0/29".into();
    });
    join(&mut world, "a");
    assert_eq!(count(&mut world), 0);
    world.put(stock_node("stock"));
    assert_eq!(count(&mut world), 2);
    ["b", "c", "d"].into_iter().for_each(|id| join(&mut world, id));
    assert_eq!(count(&mut world), 2, "five nodes are too many for eight addresses");
    world.delete::<Node>("stock");
    world.fail_over();
    assert_eq!(count(&mut world), 1, "connections may still use the address");
}

#[test]
fn a_manager_that_was_a_stock_engine_keeps_what_dockerd_would_need() {
    for (role, after_takeover, after_new_task) in
        [(NodeRole::Manager, 2, 3), (NodeRole::Worker, 1, 1)]
    {
        let mut world = World::new();
        let count = |world: &mut World| {
            world.settle();
            world.get::<Node>("a").attachments.len()
        };
        world.put(Node { role: role.into(), ..stock_node("a") });
        world.network("ingress", "ingress");
        for name in ["old", "new"] {
            world.network(name, "");
            world.service(name, &[name], vec![]);
            world.task(name, name);
        }
        world.settle();
        world.report("old", "a", TaskState::Running);
        assert_eq!(count(&mut world), 2);

        world.change("a", |node: &mut Node| {
            node.description = own_node("a").description;
        });
        assert_eq!(count(&mut world), after_takeover, "{role:?}");
        world.report("new", "a", TaskState::Running);
        assert_eq!(count(&mut world), after_new_task, "{role:?}");
    }
}

#[test]
fn tasks_on_stock_engines_say_when_the_last_stock_manager_has_gone() {
    let mut world = World::new();
    world.put(Node { role: NodeRole::Manager.into(), ..stock_node("manager") });
    world.put(stock_node("worker"));
    world.network("net", "ipv6");
    world.network("shared", "");
    world.service("s", &["net"], vec![]);
    world.service("plain", &["shared"], vec![]);
    world.task("t", "s");
    world.task("u", "plain");
    world.settle();
    ["t", "u"].into_iter().for_each(|id| world.report(id, "worker", TaskState::Running));
    let errors = |world: &mut World| {
        world.settle();
        ["t", "u"].map(|id| world.get::<Task>(id).status.expect("set").err)
    };
    assert_eq!(errors(&mut world), ["", ""]);
    world.change("manager", |node: &mut Node| node.set_role(NodeRole::Worker));
    let [t, u] = errors(&mut world);
    assert!(t.starts_with("other nodes may not reach this task") && u.is_empty(), "{t}; {u}");
}

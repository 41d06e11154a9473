//! Tests managers whose logs have the damage that earlier releases left after a broken transfer.

use swarm_manager::offline::{read_log, write_log};
use swarm_proto::raftpb::{Snapshot, SnapshotMetadata};
use swarm_raft::PortableLog;

use super::*;

/// The size of the chunks in which those releases send large entries.
const CHUNK_BYTES: usize = 768 << 10;
const NAMES: [&str; 3] = ["n1", "n2", "n3"];

/// Starts three managers that all have a large config between two small ones. Also returns their addresses.
async fn managers(world: &World) -> ([Manager; 3], [String; 3]) {
    let (first, addr) = world.create_cluster("n1").await;
    let join = async |name| {
        create_node(first.store(), name, NodeRole::Manager).await;
        let config = world.config(name, &world.directory.path().join(name), &[&addr]).await;
        let own_addr = config.advertise_addr.clone();
        let manager = Manager::start(config).await.expect("joined");
        within(manager.ready()).await;
        (manager, own_addr)
    };
    let (second, second_addr) = join("n2").await;
    let (third, third_addr) = join("n3").await;
    let all = [first, second, third];
    for (name, bytes) in [("before", 1), ("large", CHUNK_BYTES + 1), ("after", 1)] {
        write(&all.each_ref(), |tx| tx.create(config(name, bytes))).await;
    }
    for manager in &all {
        await_state(manager.store(), |tables| tables.len::<Config>() == 3).await;
    }
    (all, [addr, second_addr, third_addr])
}

fn truncate_entry(log: &mut PortableLog) {
    let large = log.entries.iter_mut().find(|entry| entry.data().len() > CHUNK_BYTES);
    large.and_then(|entry| entry.data.as_mut()).expect("a large entry").truncate(CHUNK_BYTES);
}

fn truncate_snapshot(log: &mut PortableLog) {
    let last = log.entries.pop().expect("an entry");
    let metadata = SnapshotMetadata { index: last.index, term: last.term, conf_state: None };
    // The field with the store announces 100 bytes, and has one.
    log.snapshot = Some(Snapshot { data: Some(vec![0x1a, 100, 0]), metadata: Some(metadata) });
    log.entries.clear();
}

/// Rewrites the log of a stopped manager.
fn damage(world: &World, name: &str, addr: &str, change: fn(&mut PortableLog)) {
    let directory = world.directory.path().join(name);
    let (files, _) = world.certificate(name, &directory);
    let identity =
        Identity { node_id: name.into(), role: Role::Manager, organization: CLUSTER.into() };
    let (raft_id, mut log) = read_log(&directory, &files, &identity).expect("read").expect("a log");
    change(&mut log);
    std::fs::remove_dir_all(&directory).expect("removed");
    std::fs::create_dir(&directory).expect("created");
    write_log(&directory, &files, &identity, (raft_id, addr), &log).expect("written");
}

async fn assert_mended(all: [Manager; 3]) {
    write(&all.each_ref(), |tx| tx.create(config("later", 1))).await;
    for manager in &all {
        await_state(manager.store(), |tables| tables.len::<Config>() == 4).await;
        let large = manager.store().view().get::<Config>("large").cloned().expect("kept");
        assert!(large.spec == config("large", CHUNK_BYTES + 1).spec);
    }
    for manager in all {
        manager.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_majority_mends_a_truncated_entry_or_snapshot() {
    for change in [truncate_entry, truncate_snapshot] {
        let world = World::new();
        let ([first, second, third], addrs) = managers(&world).await;
        third.stop().await;
        damage(&world, "n3", &addrs[2], change);
        let third = world.restart("n3", &addrs[2], &[&addrs[0]]).await;
        assert_mended([first, second, third]).await;
        assert!(world.directory.path().join("n3.aside-1").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_managers_elect_nobody_and_a_new_cluster_has_what_came_before() {
    let world = World::new();
    let (all, addrs) = managers(&world).await;
    for manager in all {
        manager.stop().await;
    }
    let mut restarted = Vec::new();
    for (name, addr) in NAMES.iter().zip(&addrs) {
        damage(&world, name, addr, truncate_entry);
        restarted.push(world.restart(name, addr, &[]).await);
    }
    let credentials = Credentials::Member(world.materials("n2", Role::Manager));
    let mut control = ControlClient::new(connect(&addrs[0], credentials).expect("a channel"));
    let refusal = control.list_nodes(ListNodesRequest::default()).await.expect_err("no leader");
    assert!(refusal.message().contains("its log is incomplete"), "{refusal}");
    restarted.remove(0).stop().await;

    let mut config = world.config("n1", &world.directory.path().join("n1"), &[]).await;
    config.listener = TcpListener::bind(&addrs[0]).await.expect("the same port");
    config.advertise_addr = addrs[0].clone();
    config.force_new_cluster = true;
    let alone = Manager::start(config).await.expect("started");
    within(alone.reformed()).await;
    create_config(alone.store(), "later", 1).await;
    let mut names: Vec<_> = alone.store().view().iter::<Config>().map(|it| it.id.clone()).collect();
    names.sort();
    assert_eq!(names, ["before", "later"]);
    for manager in restarted {
        within(manager.removed()).await;
        manager.stop().await;
    }
    alone.stop().await;
}

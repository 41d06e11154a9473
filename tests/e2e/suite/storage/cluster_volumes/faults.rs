//! Cluster volumes through a change of the leader, a restart of a daemon and the loss of a node.

use swarm_e2e::processes;
use swarm_testkit::busybox_image_tar;

use super::*;

#[test]
#[ignore = "long: several faults in a row"]
fn a_volume_is_never_attached_twice() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 1);
    cluster.load(&busybox_image_tar(IMAGE));
    let storage = Storage::new(cluster.lab().directory());
    let _plugins = ["disk", "share"].map(|name| start_plugins(&cluster, &storage, name));
    std::fs::create_dir_all(storage.data("unfenced")).expect("a directory");
    let allow = |manager: &Daemon, node: &str| {
        manager.docker(&["node", "update", "--label-add", "storage=1", node]).ok()
    };

    // The leader dies while it attaches a volume, and the next one repeats the call.
    allow(&cluster[0], "node4");
    storage.fault("ControllerPublishVolume", "db", Fault::Hang);
    create_volume(&cluster[0], &disk("db"));
    create_volume(&cluster[0], &volume("unfenced", "share", "single", "none"));
    for name in ["db", "unfenced"] {
        service(&cluster[0], name, name, &["--constraint", "node.labels.storage==1"]);
    }
    let await_calls = |call: &str, count: usize| {
        wait_until(PATIENCE, call, || (storage.count(call) >= count).then_some(()));
    };
    await_calls("ControllerPublishVolume db", 1);
    let is_caller = |daemon: &Daemon| {
        storage.count(&format!("ControllerPublishVolume db {}", daemon.host().name())) > 0
    };
    let leader = cluster.daemons().iter().position(is_caller).expect("a leader");
    cluster[leader].kill();
    await_calls("ControllerPublishVolume db", 2);
    storage.repair("ControllerPublishVolume", "db");
    cluster[leader].restart();
    let other = (leader + 1) % 3;
    for name in ["db", "unfenced"] {
        await_log(&storage, name, &["node4"]);
        await_running(&cluster[other], name, 1);
    }

    // A restart of the daemon disturbs neither mounts nor containers.
    let before = processes(&cluster[3]);
    let published = storage.count("NodePublishVolume db");
    cluster[3].kill();
    cluster[3].restart();
    await_calls("NodePublishVolume db", published + 1);
    assert_eq!(processes(&cluster[3]), before);
    assert_eq!(storage.count("NodeUnpublishVolume"), 0);

    // The node is cut off. Only the volume that its plugin can detach moves.
    let manager = &cluster[other];
    allow(manager, "node2");
    storage.state().lost.insert("node4".to_owned());
    cluster[3].host().cut_off();
    await_log(&storage, "db", &["node4", "node2"]);
    await_task_error(manager, "db", "the node was lost, and its cluster volumes are detached");
    await_task_error(manager, "unfenced", "unfenced: volume is in use");
    assert_eq!(storage.nodes("unfenced"), ["node4"]);

    // It returns with a new daemon, which cleans up from its records and keeps the task that could not move.
    cluster[3].kill();
    cluster[3].restart();
    cluster[3].host().reconnect();
    await_on(&storage, "db", &["node2"]);
    let manager = &cluster[other];
    await_spread(manager, "unfenced", &[("node4", 1)]);
    await_log(&storage, "unfenced", &["node4"]);

    // The removal of a dead node frees its volume.
    cluster[3].kill_machine();
    storage.state().volumes.remove("unfenced");
    let manager = &cluster[other];
    manager.docker(&["node", "rm", "--force", "node4"]).ok();
    await_log(&storage, "unfenced", &["node4", "node2"]);

    manager.docker(&["service", "rm", "db", "unfenced"]).ok();
    for name in ["db", "unfenced"] {
        remove(manager, name);
        await_on(&storage, name, &[]);
    }
    for directory in ["records", "staged", "published"] {
        let left = std::fs::read_dir(cluster[1].data_root().join("csi").join(directory));
        assert_eq!(left.expect("a directory").count(), 0, "{directory}");
    }
    storage.assert_contract_kept();
}

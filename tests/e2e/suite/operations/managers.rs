//! Several managers: joining, loss of the leader, role changes, and loss of the quorum.
#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::process::Stdio;
use std::time::{Duration, Instant};

use swarm_testkit::{
    Cluster, Engine, StockEngine, busybox_image_tar, require_command, stretched, wait_until,
};

use crate::support::load::Load;
use swarm_e2e::{
    IMAGE, PATIENCE, allow_slow_restarts, await_nodes, await_nodes_as, await_output, await_running,
    can_run, create_service, file, nodes, processes, services,
};

/// The target for the first write after the leader's failure is 1 s; the rest allows for other tests that run on the
/// same machine.
const FAILOVER_MAX: Duration = Duration::from_secs(5);
/// Without a leader, an answer must come within a second, plus the time that the CLI needs.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Creates a service without tasks. Returns whether that succeeded.
pub(crate) fn try_create_empty_service(daemon: &impl Engine, name: &str) -> bool {
    create_service(daemon, name, &["--replicas", "0"], &["true"]).success()
}

/// Creates an empty service across changes of the leader. An attempt that failed may have been carried out.
#[track_caller]
pub(crate) fn await_write(daemon: &impl Engine, name: &str) {
    wait_until(PATIENCE, &format!("the creation of the service {name}"), || {
        let output = create_service(daemon, name, &["--replicas", "0"], &["true"]);
        (output.success() || output.stderr.contains("AlreadyExists")).then_some(())
    });
}

/// Returns the index of the leader, as one of the daemons reports it.
pub(crate) fn leader(cluster: &Cluster, through: usize) -> usize {
    wait_until(PATIENCE, "a leader", || {
        let named = nodes(&cluster[through]);
        let leader = named.iter().find(|line| line.ends_with("Leader"))?;
        let (name, _) = leader.split_once(':')?;
        name.strip_prefix("node")?.parse::<usize>().ok().map(|number| number - 1)
    })
}

#[test]
fn a_lost_leader_is_replaced_and_comes_back() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 1);
    cluster.load(&busybox_image_tar(IMAGE));
    for daemon in &cluster.daemons()[..3] {
        await_nodes(
            daemon,
            &[
                "node1: Ready Leader",
                "node2: Ready Reachable",
                "node3: Ready Reachable",
                "node4: Ready",
            ],
        );
    }
    cluster[3].docker(&["node", "ls"]).refused();
    // Write through one manager, read through another.
    assert!(try_create_empty_service(&cluster[2], "through3"));
    assert_eq!(services(&cluster[1]), ["through3"]);
    let web = ["service", "create", "--detach", "--replicas", "4", "--name", "web"];
    let prints = [IMAGE, "sh", "-c", "echo hello; exec sleep 1000"];
    cluster[1].docker(&[&web[..], &prints].concat()).ok();
    await_running(&cluster[0], "web", 4);
    // Logs arrive through a follower, from agents that are connected to any manager.
    await_output(&cluster[2], &["service", "logs", "web"], |text| {
        text.lines().filter(|line| line.ends_with("hello")).count() == 4
    });
    let before: Vec<_> = (1..4).map(|node| processes(&cluster[node])).collect();

    allow_slow_restarts(&cluster[0]);
    cluster[0].kill();
    let start = Instant::now();
    await_write(&cluster[1], "after");
    let failover = start.elapsed();
    println!("first write {failover:?} after the leader's death");
    assert!(failover < stretched(FAILOVER_MAX), "{failover:?}");
    let inspect = ["node", "inspect", "node1", "--format", "{{.ManagerStatus.Reachability}}"];
    await_output(&cluster[2], &inspect, |text| text == "unreachable");
    println!("unreachable after {:?}", start.elapsed());
    assert_eq!(services(&cluster[2]), ["after", "through3", "web"]);

    cluster[0].restart();
    await_output(&cluster[2], &inspect, |text| text == "reachable");
    let next = leader(&cluster, 0);
    assert_ne!(next, 0, "the old leader must come back as a follower");
    assert_eq!(services(&cluster[0]), ["after", "through3", "web"]);
    let after: Vec<_> = (1..4).map(|node| processes(&cluster[node])).collect();
    assert_eq!(before, after, "containers must keep running");
}

/// The only manager fails while it admits a second one. It may need that one's vote after its restart.
#[test]
fn a_manager_completes_its_join_without_the_answer_to_its_request() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::start(2);
    let address = cluster[0].host().address().to_string();
    cluster[0].docker(&["swarm", "init", "--advertise-addr", &address]).ok();
    let token = cluster[0].docker(&["swarm", "join-token", "--quiet", "manager"]).ok();
    let remote = format!("{address}:2377");
    let mut join = cluster[1].docker_command(&["swarm", "join", "--token", &token, &remote]);
    let join = join.stderr(Stdio::piped()).spawn().expect("run docker");
    // This file is written before the manager sends its request.
    let member = cluster[1].data_root().join("swarm/raft/member.json");
    let start = Instant::now();
    while !member.exists() {
        assert!(start.elapsed() < PATIENCE, "the second manager does not send its request");
        std::thread::yield_now();
    }
    cluster[0].kill();
    let output = join.wait_with_output().expect("docker's end").stderr;
    let output = String::from_utf8_lossy(&output);
    assert!(output.contains("will continue in the background"), "{output}");
    cluster[0].restart();
    await_nodes_as(&cluster[1], &["node1: Ready", "node2: Ready"], |line| {
        line.trim_end_matches(" Leader").trim_end_matches(" Reachable").to_owned()
    });
    assert!(try_create_empty_service(&cluster[1], "after"));
}

#[test]
fn a_stopped_leader_transfers_leadership() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    await_nodes(
        &cluster[2],
        &["node1: Ready Leader", "node2: Ready Reachable", "node3: Ready Reachable"],
    );
    assert_eq!(cluster[0].stop(), 0);
    let start = Instant::now();
    assert!(try_create_empty_service(&cluster[1], "at-once"), "there must be a leader at once");
    println!("first write {:?} after the leader's end", start.elapsed());
    assert!(cluster[0].log().contains("leadership handed over"));
}

#[test]
fn roles_change_on_running_nodes() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm_of(1, 2);
    cluster.load(&busybox_image_tar(IMAGE));
    let web = ["service", "create", "--detach", "--replicas", "3", "--name", "web"];
    cluster[0].docker(&[&web[..], &[IMAGE, "sleep", "1000"]].concat()).ok();
    await_running(&cluster[0], "web", 3);
    let before: Vec<_> = cluster.daemons().iter().map(processes).collect();
    let output = cluster[0].docker(&["node", "demote", "node1"]).refused();
    assert!(output.contains("attempting to demote the last manager of the swarm"), "{output}");

    let output = cluster[0].docker(&["node", "promote", "node2", "node3"]).ok();
    assert!(output.contains("Node node2 promoted to a manager in the swarm."), "{output}");
    let all = ["node1: Ready Leader", "node2: Ready Reachable", "node3: Ready Reachable"];
    for daemon in cluster.daemons() {
        await_nodes(daemon, &all);
    }
    let output = cluster[1].docker(&["node", "rm", "--force", "node3"]).refused();
    assert!(output.contains("must be demoted to worker before removal"), "{output}");

    // Demote the leader itself, through another manager.
    cluster[1].docker(&["node", "demote", "node1"]).ok();
    wait_until(PATIENCE, "the old leader to be a worker", || {
        nodes(&cluster[1]).contains(&"node1: Ready".to_owned()).then_some(())
    });
    // A request that meets the manager while it stops gets another error.
    await_output(&cluster[0], &["node", "ls"], |output| {
        output.contains("This node is not a swarm manager.")
    });
    wait_until(PATIENCE, "its certificate to be renewed", || {
        // Each step of a demotion changes the node. A command in between fails and must be repeated.
        cluster[1].docker(&["node", "update", "--role", "manager", "node1"]).success().then_some(())
    });
    wait_until(PATIENCE, "it to be a manager again", || {
        nodes(&cluster[0]).contains(&"node1: Ready Reachable".to_owned()).then_some(())
    });
    let after: Vec<_> = cluster.daemons().iter().map(processes).collect();
    assert_eq!(before, after, "containers must keep running");

    cluster[1].docker(&["node", "demote", "node1"]).ok();
    wait_until(PATIENCE, "it to be a worker again", || {
        nodes(&cluster[1]).contains(&"node1: Ready".to_owned()).then_some(())
    });
    cluster[1].docker(&["node", "rm", "--force", "node1"]).ok();
    assert_eq!(nodes(&cluster[1]).len(), 2);
    let output = cluster[1].docker(&["swarm", "leave"]).refused();
    assert!(output.contains("leaves 1 managers out of 2"), "{output}");
    cluster[2].docker(&["swarm", "leave", "--force"]).ok();
    await_write(&cluster[1], "alone");
    let info = cluster[1].docker(&["info", "--format", "{{.Swarm.Managers}}"]).ok();
    assert_eq!(info, "1");
}

/// A demoted manager removes its log first, and may fail before it has its new certificate.
#[test]
fn a_manager_killed_during_its_demotion_comes_back_as_a_worker() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    let all = ["node1: Ready Leader", "node2: Ready Reachable", "node3: Ready Reachable"];
    await_nodes(&cluster[0], &all);
    cluster[2].kill();
    cluster[0].docker(&["node", "demote", "node3"]).ok();
    let raft = cluster[2].data_root().join("swarm/raft");
    std::fs::rename(&raft, raft.with_extension("gone")).expect("begin to remove the log");
    cluster[2].restart();
    await_nodes(&cluster[0], &["node1: Ready Leader", "node2: Ready Reachable", "node3: Ready"]);
    // This answer shows that the node has a worker's certificate.
    await_output(&cluster[2], &["node", "ls"], |output| {
        output.contains("Worker nodes can't be used")
    });
}

#[test]
fn a_lost_quorum_is_reported_and_recovers() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(2, 0);
    await_nodes(&cluster[1], &["node1: Ready Leader", "node2: Ready Reachable"]);
    let info = cluster[1].docker(&["info"]);
    let output = format!("{}{}", info.stdout, info.stderr);
    assert!(output.contains("Running Swarm in a two-manager configuration"), "{output}");
    cluster[1].kill();
    wait_until(PATIENCE, "the first one to notice", || {
        let output = cluster[0].docker(&["service", "ls"]);
        (!output.success() && output.stderr.contains("does not have a leader")).then_some(())
    });
    for arguments in [&["node", "ls"][..], &["node", "demote", "node2"], &["service", "rm", "x"]] {
        let start = Instant::now();
        let output = cluster[0].docker(arguments).refused();
        let answer = start.elapsed();
        println!("answered after {answer:?}: {output}");
        assert!(answer < stretched(ANSWER_MAX), "{answer:?}");
        for part in ["The swarm does not have a leader.", "node2 (10.77.0.2:2377)"] {
            assert!(output.contains(part), "{output}");
        }
    }
    cluster[1].restart();
    await_write(&cluster[0], "again");
    assert_eq!(services(&cluster[1]), ["again"]);
}

#[test]
fn acknowledged_writes_survive_their_leaders() {
    if !can_run() {
        return;
    }
    const KILLS: usize = 6;
    let mut cluster = Cluster::swarm_of(3, 0);
    let all = |cluster: &Cluster, through: usize| {
        wait_until(PATIENCE, "all managers in reach", || {
            let named = nodes(&cluster[through]);
            let reachable = named.iter().filter(|line| !line.contains("Unreachable")).count();
            (named.len() == 3 && reachable == 3).then_some(())
        });
    };
    all(&cluster, 0);
    let load = Load::start(&cluster, "write", 2);
    let mut kills = Vec::new();
    for _ in 0..KILLS {
        let lost = leader(&cluster, 0);
        cluster[lost].kill();
        kills.push(Instant::now());
        let other = (lost + 1) % 3;
        wait_until(PATIENCE, "a write without the old leader", || {
            try_create_empty_service(&cluster[other], &format!("kill{}", kills.len())).then_some(())
        });
        cluster[lost].restart();
        all(&cluster, other);
        all(&cluster, 0);
    }
    let written = load.end();
    let times = written.first_after(&kills);
    println!("{} writes; first accepted after a kill: {times:?}", written.count());
    written.assert_kept(&cluster);
}

#[test]
#[ignore = "long: a variant of the tests for three managers"]
fn five_managers_survive_the_loss_of_two() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(5, 0);
    wait_until(PATIENCE, "all managers in reach", || {
        let named = nodes(&cluster[4]);
        (named.len() == 5 && !named.concat().contains("Unreachable")).then_some(())
    });
    assert!(try_create_empty_service(&cluster[1], "before"));
    cluster[0].kill();
    cluster[3].kill();
    let start = Instant::now();
    await_write(&cluster[1], "after");
    let failover = start.elapsed();
    println!("first write {failover:?} after two of five died, the leader among them");
    assert!(failover < stretched(FAILOVER_MAX), "{failover:?}");
    // Three of five managers are left, so none of them can be demoted now.
    wait_until(PATIENCE, "the two to be out of reach", || {
        (nodes(&cluster[1]).concat().matches("Unreachable").count() == 2).then_some(())
    });
    let output = cluster[1].docker(&["node", "demote", "node3"]).refused();
    assert!(output.contains("this would result in a loss of quorum"), "{output}");
    cluster[0].restart();
    cluster[3].restart();
    wait_until(PATIENCE, "all managers in reach", || {
        let named = nodes(&cluster[0]);
        (named.len() == 5 && !named.concat().contains("Unreachable")).then_some(())
    });
    for daemon in cluster.daemons() {
        assert_eq!(services(daemon), ["after", "before"]);
    }
}

#[test]
fn an_unreachable_leader_is_replaced_and_its_calls_end() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm_of(3, 1);
    await_nodes(
        &cluster[2],
        &[
            "node1: Ready Leader",
            "node2: Ready Reachable",
            "node3: Ready Reachable",
            "node4: Ready",
        ],
    );
    cluster[0].host().cut_off();
    let start = Instant::now();
    await_write(&cluster[1], "after");
    println!("first write {:?} after the leader's cable was pulled", start.elapsed());
    // The isolated manager reports the missing leader instead of answering from stale state.
    wait_until(PATIENCE, "the old leader to notice", || {
        let output = cluster[0].docker(&["node", "ls"]);
        let output = output.stderr;
        (output.contains("does not have a leader") && output.contains("node2")).then_some(())
    });
    wait_until(PATIENCE, "the worker to find the new leader", || {
        let named = nodes(&cluster[1]);
        ["node2", "node3", "node4"]
            .iter()
            .all(|name| named.iter().any(|line| line.starts_with(&format!("{name}: Ready"))))
            .then_some(())
    });
    println!("all others ready {:?} after", start.elapsed());
    cluster[0].host().reconnect();
    let start = Instant::now();
    wait_until(PATIENCE, "the old leader to follow", || {
        nodes(&cluster[0]).contains(&"node1: Ready Reachable".to_owned()).then_some(())
    });
    println!("back {:?} after its cable", start.elapsed());
    assert_eq!(services(&cluster[0]), ["after"]);
}

#[test]
fn a_removed_manager_stays_out() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    let all = ["node1: Ready Leader", "node2: Ready Reachable", "node3: Ready Reachable"];
    await_nodes(&cluster[1], &all);
    cluster[2].kill();
    let demoted = || cluster[0].docker(&["node", "demote", "node3"]).success().then_some(());
    wait_until(PATIENCE, "it to be demoted", demoted);
    // The removal is refused until the demotion is complete.
    let output = wait_until(PATIENCE, "it to be removed", || {
        let output = cluster[0].docker(&["node", "rm", "--force", "node3"]);
        output.success().then_some(output.stdout)
    });
    assert_eq!(output, "node3");
    cluster[2].restart();
    wait_until(PATIENCE, "it to learn of its removal", || {
        cluster[2].log().contains("this node stops being a manager").then_some(())
    });
    assert_eq!(nodes(&cluster[0]), all[..2]);
    cluster[2].docker(&["swarm", "leave", "--force"]).ok();
    let token = cluster[1].docker(&["swarm", "join-token", "--quiet", "manager"]).ok();
    // Join through a follower.
    let remote = format!("{}:2377", cluster[1].host().address());
    let output = cluster[2].docker(&["swarm", "join", "--token", &token, &remote]).ok();
    assert_eq!(output, "This node joined a swarm as a manager.");
    await_nodes(&cluster[2], &all);
}

#[test]
fn a_stock_engine_can_be_a_manager_with_ours() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    let mut cluster = Cluster::swarm_of(2, 0);
    let stock = StockEngine::start(cluster.lab().host("stock"), &[]);
    let token = cluster[0].docker(&["swarm", "join-token", "--quiet", "manager"]).ok();
    let remote = format!("{}:2377", cluster[0].host().address());
    let output = stock.docker(&["swarm", "join", "--token", &token, &remote]).ok();
    assert_eq!(output, "This node joined a swarm as a manager.");
    let all = ["node1: Ready Leader", "node2: Ready Reachable", "stock: Ready Reachable"];
    await_nodes(&cluster[1], &all);
    await_nodes(&stock, &all);
    assert!(try_create_empty_service(&stock, "theirs"));
    assert!(try_create_empty_service(&cluster[1], "ours"));
    assert_eq!(services(&stock), ["ours", "theirs"]);

    // The stock engine votes too. It trusts a lost leader for its own election timeout of ten seconds.
    cluster[0].kill();
    let start = Instant::now();
    wait_until(PATIENCE * 2, "a write without the old leader", || {
        try_create_empty_service(&cluster[1], "after").then_some(())
    });
    println!("first write {:?} after the leader's death, with a stock voter", start.elapsed());
    cluster[0].restart();
    wait_until(PATIENCE, "all three managers to be reachable", || {
        let named = nodes(&stock);
        (named.len() == 3 && !named.concat().contains("Unreachable")).then_some(())
    });
    assert_eq!(services(&stock), ["after", "ours", "theirs"]);
    wait_until(PATIENCE, "its demotion", || {
        cluster[0].docker(&["node", "demote", "stock"]).success().then_some(())
    });
    wait_until(PATIENCE, "it to be a worker", || {
        nodes(&cluster[0]).contains(&"stock: Ready".to_owned()).then_some(())
    });
}

/// Our managers send such a large log entry to each other in chunks.
#[test]
#[ignore = "long: large messages among stock managers"]
fn a_large_config_reaches_stock_managers() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    const BYTES: usize = 900 << 10;
    let mut cluster = Cluster::swarm_of(1, 0);
    let stock = ["stock1", "stock2"].map(|name| StockEngine::start(cluster.lab().host(name), &[]));
    let token = cluster[0].docker(&["swarm", "join-token", "--quiet", "manager"]).ok();
    for engine in &stock {
        engine.docker(&["swarm", "join", "--token", &token, "10.77.0.1:2377"]).ok();
    }
    let all = ["node1: Ready Leader", "stock1: Ready Reachable", "stock2: Ready Reachable"];
    await_nodes(&cluster[0], &all);
    let path = file(&cluster, "large", &vec![b'x'; BYTES]);
    cluster[0].docker(&["config", "create", "large", path.to_str().expect("a plain path")]).ok();
    assert!(try_create_empty_service(&cluster[0], "after"));
    // Each stock manager must have the config: they need each other's vote to elect a leader.
    cluster[0].kill();
    let inspect = ["config", "inspect", "large", "--format", "{{len .Spec.Data}}"];
    wait_until(PATIENCE * 2, "the stock managers to continue", || {
        let output = stock[0].docker(&inspect);
        (output.success() && output.stdout == BYTES.to_string()).then_some(())
    });
    assert_eq!(services(&stock[1]), ["after"]);
}

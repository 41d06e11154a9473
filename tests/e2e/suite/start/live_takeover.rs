//! `swarm takeover --swarm`, on swarms of stock engines.

mod machine;
mod under_load;

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use swarm_e2e::{IMAGE, PATIENCE, await_running, can_run};
use swarm_testkit::{Engine, Lab, Output, require_command, wait_until};

use machine::{Machine, UNDO};

fn can_take_over() -> bool {
    can_run() && require_command("dockerd")
}

fn init(manager: &Machine, flags: &str) {
    manager
        .docker_line(&format!("swarm init --advertise-addr {} {flags}", manager.host().address()))
        .ok();
}

fn join(node: &Machine, manager: &Machine, role: &str) {
    let token = manager.docker_line(&format!("swarm join-token --quiet {role}")).ok();
    node.docker_line(&format!("swarm join --token {token} {}:2377", manager.host().address())).ok();
}

/// A service `diary`, each of whose tasks adds its secret to a file in a volume.
fn create_diary(manager: &Machine, flags: &str) {
    std::fs::write(manager.path("word"), "word\n").expect("a file");
    manager.docker_line(&format!("secret create word {}", manager.path("word").display())).ok();
    manager.docker_line("network create --driver overlay net").ok();
    let create = format!(
        "service create --detach --no-resolve-image --name diary --secret word --network net --endpoint-mode dnsrr \
         --mount source=pages,target=/data --stop-signal KILL {flags} {IMAGE} sh -c"
    );
    let script = "cat /run/secrets/word >>/data/words; touch /written; exec sleep 1000";
    manager.docker(&[create.split_whitespace().collect(), vec![script]].concat()).ok();
    await_running(manager, "diary", 1);
}

/// How many tasks have written to the volume on this machine.
fn words(machine: &Machine) -> usize {
    wait_until(PATIENCE, "the diary", || {
        let task = machine.docker_line("ps --quiet --filter name=diary").ok();
        let read = machine.docker(&["exec", &task, "cat", "/written", "/data/words"]);
        read.success().then(|| read.ok().lines().filter(|line| *line == "word").count())
    })
}

/// What a takeover must leave as it is.
fn settings(manager: &Machine) -> String {
    let nodes = manager.docker_line("node ls --quiet").ok().replace('\n', " ");
    let lines = [
        format!(
            "node inspect --format {{{{.ID}}}}{{{{.Spec}}}}{{{{.Description.Hostname}}}} {nodes}"
        ),
        "service inspect --format {{.ID}}{{.Spec.TaskTemplate.Placement.Constraints}} diary"
            .to_owned(),
        "swarm join-token --quiet worker".to_owned(),
        "secret ls --quiet".to_owned(),
    ];
    lines.map(|line| manager.docker_line(&line).ok()).join("\n")
}

#[test]
fn a_locked_node_of_its_own_goes_there_and_back() {
    if !can_take_over() {
        return;
    }
    let lab = Lab::new();
    let mut node = Machine::with_dockerd(&lab, "alone");
    init(&node, "--autolock --snapshot-interval 20");
    node.docker_line("node update --label-add rack=7 alone").ok();
    node.docker_line("volume create gone").ok();
    create_diary(&node, "");
    let before = settings(&node);

    let plan = node.try_plan(&[]).ok();
    for line in
        ["best order: alone (leader)", "has no quorum", "diary has one replica with local data"]
    {
        assert!(plan.contains(line), "{plan}");
    }
    assert!(!node.path("ours").exists(), "a plan changes nothing");
    node.change(&[]);
    assert_eq!((settings(&node), words(&node)), (before.clone(), 2));
    assert!(node.change(&[]).contains("already"));
    let key = std::fs::read_to_string(node.path("ours/swarm/certificates/swarm-node.key"));
    assert!(key.expect("a key").contains("LOCKED"));

    node.docker_line("service update --detach --label-add swarm.hold=1m diary").ok();
    node.docker_line(&format!(
        "run --name writer --volume new:/data {IMAGE} touch /made /data/made"
    ))
    .ok();
    node.docker_line("commit writer made:here").ok();
    node.docker_line("volume rm gone").ok();
    node.docker_line(&format!("tag {IMAGE} second:name")).ok();
    node.docker_line("run --detach --name sleeper --stop-signal KILL second:name sleep 1000").ok();
    let bind = format!("-o type=none -o o=bind -o device={}", node.host().directory().display());
    node.docker_line(&format!("volume create {bind} bound")).ok();
    let mount = node.path("ours/volumes/new/_data/disk").display().to_string();
    node.host().shell(&format!("mkdir {mount} && mount -n -t tmpfs tmpfs {mount}")).ok();
    let refused = node.try_plan(&[UNDO]);
    assert!(
        !refused.success() && refused.stdout.contains("disk leads out of its volume"),
        "{refused}"
    );
    node.host().shell(&format!("umount {mount}")).ok();
    let said = node.change(&[UNDO]);
    assert!(said.contains("service diary uses what Docker lacks: swarm.hold"), "{said}");
    assert_eq!((settings(&node), words(&node)), (before, 3));
    node.docker_line("run --rm --network none --volume new:/data made:here ls /made /data/made")
        .ok();
    node.docker_line("run --rm --network none --volume bound:/data second:name ls /data/word").ok();
    node.docker_line("volume inspect gone").refused();
    let key = std::fs::read_to_string(node.path("dockerd/swarm/certificates/swarm-node.key"));
    assert!(key.expect("a key").contains("ENCRYPTED"));
}

#[test]
#[ignore = "long: dockerd starts until its unlock goes wrong"]
fn a_dockerd_that_lost_its_networks_in_the_unlock_is_restarted() {
    if !can_take_over() {
        return;
    }
    let lab = Lab::new();
    let mut node = Machine::with_dockerd(&lab, "alone");
    init(&node, "--autolock");
    node.unlock_key = node.docker_line("swarm unlock-key --quiet").ok();
    create_diary(&node, "");
    let networks =
        |node: &Machine| node.docker_line("network ls --quiet --filter scope=swarm").ok();
    let before = networks(&node);
    node.change(&[]);
    node.change_until(&[UNDO], "Start dockerd now");

    // dockerd nearly always loses the race if it has one thread, which never waits for a disk.
    let state = node.path("dockerd/swarm").display().to_string();
    let move_to_memory = format!("cd {state}; mount -n -t tmpfs tmpfs {state}; cp -a . {state}");
    node.host().strict_shell(&move_to_memory).ok();
    wait_until(PATIENCE * 8, "an unlock that goes wrong", || {
        node.restart_dockerd_on_one_thread();
        node.unlock();
        let refusal = node.docker_line("network create --scope swarm in/valid");
        refusal.stderr.contains("swarm is not active").then_some(())
    });
    node.change_until(&[UNDO], "Start dockerd now");
    // The next start is an ordinary one, with the state that the disk has kept.
    node.host().shell(&format!("umount {state}")).ok();

    node.change(&[UNDO]);
    assert_eq!((words(&node), networks(&node)), (3, before));
}

#[test]
#[ignore = "long: the command is killed after each step"]
fn a_takeover_that_was_killed_goes_on_or_back() {
    if !can_take_over() {
        return;
    }
    let lab = Lab::new();
    let mut node = Machine::with_dockerd(&lab, "alone");
    init(&node, "--autolock");
    node.unlock_key = node.docker_line("swarm unlock-key --quiet").ok();
    create_diary(&node, "");
    let before = settings(&node);
    let mut expected = 1;
    let mut check = |node: &Machine, is_restored: bool| {
        expected += 1;
        assert_eq!((settings(node) == before, words(node)), (is_restored, expected));
    };
    for fatal in ["moved volume", "moved the membership"] {
        node.change_until(&[], fatal);
        node.change(&[UNDO]);
        check(&node, true);
    }
    // The user brings the node back by hand, and then goes back after all.
    node.change_until(&[], "Start swarm daemon now");
    node.start("ours");
    node.unlock();
    // The node's registration changes its version too.
    wait_until(PATIENCE, "the update", || {
        node.docker_line("node update --availability active alone").success().then_some(())
    });
    check(&node, false);
    assert!(node.change(&[UNDO]).contains("Draining"));
    check(&node, true);
    for flags in [&[][..], &[UNDO], &[]] {
        for fatal in [
            "Draining",
            "Stopping",
            "moved volume",
            "moved the membership",
            "Waiting for the services",
        ] {
            node.change_until(flags, fatal);
        }
        node.change(flags);
        check(&node, true);
    }
}

#[test]
#[ignore = "long: four changes of daemons"]
fn the_only_manager_and_its_worker_change_in_turn() {
    if !can_take_over() {
        return;
    }
    let lab = Lab::new();
    let mut manager = Machine::with_dockerd(&lab, "manager");
    let mut worker = Machine::with_dockerd(&lab, "worker");
    init(&manager, "");
    join(&worker, &manager, "worker");
    manager.docker_line("node update --availability pause manager").ok();
    create_diary(&manager, "");
    manager.docker_line("node update --availability active manager").ok();
    let before = settings(&manager);
    let host = format!("--host=unix://{}", manager.socket().display());

    let refused = worker.try_plan(&[]);
    assert!(!refused.success() && refused.stdout.contains("name a manager"), "{refused}");
    std::fs::create_dir_all(worker.path("ours/volumes/pages/_data")).expect("a volume");
    let refused = worker.try_plan(&[&host]);
    assert!(
        !refused.success() && refused.stdout.contains("volume pages would overwrite"),
        "{refused}"
    );
    std::fs::remove_dir_all(worker.path("ours")).expect("removed");

    let log = std::fs::read_dir(manager.path("dockerd/swarm/raft/wal-v3-encrypted"))
        .expect("a log")
        .map(|file| file.expect("a file").path())
        .find(|path| path.extension().is_some_and(|it| it == "wal"));
    let log = File::options().read(true).write(true).open(log.expect("a file")).expect("the log");
    let flip = || {
        let mut byte = [0];
        log.read_exact_at(&mut byte, 500)
            .and_then(|()| log.write_all_at(&[!byte[0]], 500))
            .expect("a change");
    };
    flip();
    let refused = manager.try_plan(&[]);
    assert!(!refused.success() && refused.stdout.contains("may not start again"), "{refused}");
    flip();

    manager.change(&[]);
    assert_eq!(words(&worker), 1, "the worker's task runs on");
    worker.change(&[&host]);
    assert_eq!((settings(&manager), words(&worker)), (before.clone(), 2));
    manager.change(&[UNDO]);
    worker.change(&[&host, UNDO]);
    assert_eq!((settings(&manager), words(&worker)), (before, 3));
}

#[test]
#[ignore = "long: three changes of daemons"]
fn services_that_change_during_an_unfinished_takeover_keep_their_data_or_are_named() {
    if !can_take_over() {
        return;
    }
    let lab = Lab::new();
    let manager = Machine::with_dockerd(&lab, "manager");
    let mut worker = Machine::with_dockerd(&lab, "worker");
    init(&manager, "");
    join(&worker, &manager, "worker");
    let host = format!("--host=unix://{}", manager.socket().display());

    // The first run does not know the service.
    worker.change_until(&[&host], "Waiting for the services");
    manager.docker_line("node update --availability pause manager").ok();
    create_diary(&manager, "");
    manager.docker_line("node update --availability active manager").ok();
    assert!(Output::of(&mut worker.command(&[UNDO])).refused().contains("name one with -H"));
    worker.change(&[&host, UNDO]);
    assert_eq!(words(&worker), 2);

    // `docker stack deploy` would remove the constraint too.
    worker.docker_line("volume create gone").ok();
    worker.change_until(&[&host], "moved volume pages");
    let id = manager.docker_line("node inspect --format {{.ID}} worker").ok();
    manager
        .docker_line(&format!("service update --detach --constraint-rm node.id=={id} diary"))
        .ok();
    assert_eq!(words(&manager), 1);
    worker.start("dockerd");
    wait_until(PATIENCE, "dockerd", || {
        worker.docker_line("volume rm gone").success().then_some(())
    });
    let said = worker.change_with_status(&[&host], 3);
    assert!(said.contains("diary was changed meanwhile, and runs on another node"), "{said}");
    worker.docker_line("volume inspect gone").refused();
}

#[test]
#[ignore = "long: three managers and an election"]
fn a_takeover_that_goes_on_after_the_loss_of_another_manager_keeps_the_quorum() {
    if !can_take_over() {
        return;
    }
    let lab = Lab::new();
    let [first, mut second, third] =
        ["first", "second", "third"].map(|name| Machine::with_dockerd(&lab, name));
    init(&first, "");
    join(&second, &first, "manager");
    join(&third, &first, "manager");
    second.change_until(&[], "Draining");
    third.host().cut_off();
    wait_until(PATIENCE * 2, "the loss", || {
        first.docker_line("node ls").stdout.contains("Unreachable").then_some(())
    });
    let said = second.change_with_status(&[], 1);
    assert!(said.contains("manager third is unreachable"), "{said}");
    first.docker_line("node demote third").ok();
    second.change(&[]);
}

#[test]
#[ignore = "long: two changes of daemons"]
fn images_that_do_not_fit_stop_a_takeover_and_a_full_disk_lets_it_go_back() {
    if !can_take_over() {
        return;
    }
    let lab = Lab::new();
    let mut node = Machine::with_dockerd(&lab, "alone");
    init(&node, "");
    create_diary(&node, "");
    let before = settings(&node);
    let root = node.path("ours").display().to_string();
    node.host().shell(&format!("mkdir {root} && mount -n -t tmpfs -o size=512k tmpfs {root}")).ok();

    let plan = node.try_plan(&[]).ok();
    assert!(plan.contains("a copy of the images needs up to"), "{plan}");
    let said = node.change_with_status(&[], 1);
    assert!(said.contains("not enough space in") && !said.contains("moved"), "{said}");
    node.host().shell(&format!("cat /dev/zero >{root}/filling")).refused();
    node.change(&[UNDO]);
    assert_eq!((settings(&node), words(&node)), (before, 2));
}

//! `swarm takeover --swarm`, on swarms of stock engines.

mod lived_in;
mod machine;
mod under_load;

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use swarm_e2e::{IMAGE, PATIENCE, await_running, can_run};
use swarm_testkit::{Engine, Lab, optional_tool, require_command, wait_until};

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
        let task = machine.docker_line("ps --quiet --filter name=^diary[.]").ok();
        let read = machine.docker(&["exec", &task, "cat", "/written", "/data/words"]);
        read.success().then(|| read.ok().lines().filter(|line| *line == "word").count())
    })
}

/// All tasks of all services, including those that have ended.
fn task_ids(manager: &Machine) -> String {
    let services = manager.docker_line("service ls --quiet").ok().replace('\n', " ");
    manager.docker_line(&format!("service ps --quiet {services}")).ok()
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

    node.host().shell("iptables -I DOCKER-USER -o docker0 -p tcp --dport 5432 -j DROP").ok();
    let plan = node.try_plan(&[]).ok();
    assert_eq!(plan.matches("will no longer apply").count(), 1, "{plan}");
    for line in ["best order: alone (leader)", "diary runs on one node only"] {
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
    node.docker_line("exec sleeper true").ok();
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
    // The next start is an ordinary one, with the state that the disk has kept. dockerd may have unmounted its root,
    // or have covered the mount with a new one, and then `umount` fails.
    node.host().shell(&format!("umount {state} || true")).ok();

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
    let mut check = |node: &Machine| {
        expected += 1;
        assert_eq!((&settings(node), words(node)), (&before, expected));
    };
    for fatal in ["moved volume", "moved the membership"] {
        node.change_until(&[], fatal);
        node.change(&[UNDO]);
        check(&node);
    }
    // The user brings the node back by hand, and then goes back after all.
    node.change_until(&[], "Start swarm daemon now");
    node.start("ours");
    node.unlock();
    check(&node);
    node.change(&[UNDO]);
    check(&node);
    for flags in [&[][..], &[UNDO], &[]] {
        for fatal in
            ["Stopping", "moved volume", "moved the membership", "Waiting for the services"]
        {
            node.change_until(flags, fatal);
        }
        node.change(flags);
        check(&node);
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

    assert!(worker.try_plan(&[]).ok().contains("name a manager"));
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
#[ignore = "long: waits beyond the timeouts of both kinds of leader"]
fn a_worker_keeps_its_task_while_a_killed_takeover_waits() {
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
    let before = task_ids(&manager);
    for (flags, expected) in [(&[][..], 2), (&[UNDO], 3)] {
        worker.change_until(flags, "moved the membership");
        std::thread::sleep(Duration::from_secs(35));
        worker.change(flags);
        assert_eq!((&task_ids(&manager), words(&worker)), (&before, expected));
        manager.change(&[]);
    }
}

#[test]
fn a_node_whose_task_fails_with_our_daemon_goes_back_by_itself() {
    if !can_take_over() {
        return;
    }
    let lab = Lab::new();
    let mut node = Machine::with_dockerd(&lab, "alone");
    init(&node, "");
    create_diary(&node, "--restart-condition none");
    let create = format!(
        "service create --detach --no-resolve-image --name picky --stop-signal KILL {IMAGE} sh -c"
    );
    node.docker_line_with(&create, &["! grep poison /etc/resolv.conf && exec sleep 1000"]).ok();
    await_running(&node, "picky", 1);
    let before = task_ids(&node);

    let volumes = node.path("dockerd/volumes");
    node.docker_line(&format!(
        "run --detach --rm --name backup --volume {}:/all {IMAGE} sleep 1000",
        volumes.display()
    ))
    .ok();
    let said = node.change_with_status(&[], 1);
    for line in [
        "OBSTACLE: container backup binds",
        "OBSTACLE: container backup was started with --rm",
        "nothing was changed",
    ] {
        assert!(said.contains(line), "{said}");
    }
    node.docker_line("rm --force backup").ok();

    // dockerd leaves such links if it exits while it removes a network.
    node.host()
        .strict_shell(
            "ip link add vx-001fff-7kymn type vxlan id 8191 dstport 4789
     ip link add vx-office type vxlan id 8192 dstport 4789
     ip link add veth3f6f6c5 master docker0 type veth peer name veth0a1b2c3",
        )
        .ok();
    node.own_flags.push("--dns-search=poison.test");
    let said = node.change_with_status(&["--timeout=75"], 1);
    assert!(
        said.contains("is back with dockerd") && said.contains("task picky.1 does not"),
        "{said}"
    );
    assert_eq!((node.runs_ours(), task_ids(&node), words(&node)), (false, before, 3));
    let links = node.host().shell("ip -brief link").ok();
    assert_eq!(
        ["vx-001fff", "veth3f6f6c5", "vx-office"].map(|it| links.contains(it)),
        [false, false, true]
    );
}

#[test]
#[ignore = "long: a task needs 15 s to stop"]
fn a_slow_task_ends_in_order_and_returns_with_a_dockerd_that_the_user_starts() {
    if !can_take_over() {
        return;
    }
    let lab = Lab::new();
    let mut node = Machine::with_dockerd(&lab, "alone");
    init(&node, "");
    let flags = "--name diary --mount target=/data --stop-grace-period 1m --restart-condition none";
    let script = "trap 'trap \"\" TERM; sleep 15; echo word >>/data/words; exit' TERM; touch /data/words /written; sleep 1000 & wait";
    node.docker_line_with(
        &format!("service create --detach --no-resolve-image {flags} {IMAGE} sh -c"),
        &[script],
    )
    .ok();
    await_running(&node, "diary", 1);
    let before = task_ids(&node);
    node.change_until(&[], "moved image");
    node.start("dockerd");
    wait_until(PATIENCE, "dockerd", || node.docker_line("node ls").success().then_some(()));
    assert_eq!(words(&node), 1);
    node.change(&[]);
    assert_eq!((task_ids(&node), words(&node)), (before, 2));
}

#[test]
#[ignore = "long: needs a release in RELEASED_BIN"]
fn a_takeover_that_a_release_has_begun_is_finished() {
    let released = std::env::var_os("RELEASED_BIN").unwrap_or_default();
    let help =
        std::process::Command::new(&released).args(["takeover", "--swarm", "--help"]).output();
    if !(can_take_over()
        && optional_tool(
            help.is_ok_and(|it| it.status.success()),
            "needs RELEASED_BIN; use ./dev upgrade",
        ))
    {
        return;
    }
    let lab = Lab::new();
    let mut node = Machine::with_dockerd(&lab, "alone");
    init(&node, "");
    create_diary(&node, "");
    let before = settings(&node);
    let present = std::mem::replace(&mut node.program, released.into());
    node.change_until(&[], "moved volume");
    node.program = present;
    node.change(&[]);
    assert_eq!((settings(&node), words(&node)), (before.clone(), 2));
    node.change(&[UNDO]);
    assert_eq!((settings(&node), words(&node)), (before, 3));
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
    second.change(&[]);
    second.change_until(&[UNDO], "Waiting for the services");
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
    assert!(
        said.contains("not enough space in") && said.contains("is back with dockerd"),
        "{said}"
    );
    assert_eq!((settings(&node), words(&node)), (before.clone(), 2));
    node.change_until(&[], "Start dockerd now");
    node.host().shell(&format!("cat /dev/zero >{root}/filling")).refused();
    node.change(&[UNDO]);
    assert_eq!((settings(&node), words(&node)), (before, 3));
}

//! `swarm volume recover` with several services, and restores that are stuck.

use swarm_e2e::{await_output, await_running, can_run, create_idle_service, swarm};
use swarm_proto::copies::copy::Kind;
use swarm_testkit::{Engine, Restic, words};

use crate::support::terminal::Terminal;

#[test]
#[ignore = "long: five backups and restores"]
fn replicas_and_shared_volumes_are_recovered_and_a_slot_without_a_backup_is_named() {
    if !(can_run() && Restic::require_tools()) {
        return;
    }
    let mut cluster = swarm(2);
    cluster.daemons().iter().for_each(Restic::load_into);
    let manager = &cluster[0];
    manager.docker_line("node update --availability pause node1").ok();
    for (name, replicas, backup, mounts) in [
        ("db", 2, "on", "source=db-{{.Task.Slot}},target=/own"),
        ("web", 1, "on", "source=web,target=/own --mount source=uploads,target=/shared"),
        ("worker", 1, "on", "source=worker,target=/own --mount source=uploads,target=/shared"),
        ("wiki", 1, "on", "source=pages,target=/shared"),
        ("cron", 1, "off", "source=pages,target=/shared"),
        ("cache", 1, "off", "source=cache,target=/own"),
    ] {
        let flags = format!(
            "--no-resolve-image --replicas {replicas} --label swarm.volumes=keep --label swarm.backup={backup} --mount {mounts}"
        );
        create_idle_service(manager, name, &words(&flags));
        await_running(manager, name, replicas);
    }
    let repository = cluster.lab().directory().join("repository").display().to_string();
    let prepare = format!(
        "docker node update --availability active node1
         for slot in db.1 db.2 web.1 worker.1; do docker exec $slot sh -c \"echo $slot >/own/file\"; done
         for slot in web.1 wiki.1; do docker exec $slot sh -c 'echo upload >/shared/file'; done
         mkdir {repository}; echo secret >password
         swarm volume repository set {repository} --password-file password --image {}
         swarm volume backup",
        Restic::IMAGE
    );
    Terminal::on(manager).run(&prepare).ok();

    cluster[1].kill_machine();
    let terminal = Terminal::on(&cluster[0]);
    let recovered = terminal.run("swarm volume recover --yes --timeout 60s");
    assert!(recovered.stdout.contains("cache.1 has no good backup"), "{recovered}");
    assert!(recovered.stderr.contains("not recovered: cache.1;"), "{recovered}");
    let read = "for slot in db.1 db.2 web.1 worker.1; do docker exec $slot cat /own/file; done
                for slot in web.1 worker.1 cron.1; do docker exec $slot cat /shared/file; done";
    assert_eq!(terminal.run(read).ok(), "db.1\ndb.2\nweb.1\nworker.1\nupload\nupload\nupload");
    let error = terminal.run("swarm volume use db empty --yes").refused();
    assert!(error.contains("name one of them: db.1, db.2"), "{error}");
}

#[test]
#[ignore = "long: a node must count as down, and a restore waits for a node"]
fn the_newest_backup_of_a_shared_volume_wins_and_a_stuck_slot_holds_up_no_other() {
    if !(can_run() && Restic::require_tools()) {
        return;
    }
    let mut cluster = swarm(2);
    cluster.daemons().iter().for_each(Restic::load_into);
    let manager = &cluster[0];
    manager.docker_line("node update --availability pause node1").ok();
    for (name, mounts) in [
        ("anchored", "source=anchored,target=/own --constraint node.role==worker"),
        ("App", "source=app,target=/own --mount source=uploads,target=/shared"),
        ("cron", "source=uploads,target=/shared"),
        ("wiki", "source=wiki,target=/own"),
    ] {
        let flags = format!(
            "--no-resolve-image --label swarm.volumes=keep --label swarm.backup=on --mount {mounts}"
        );
        create_idle_service(manager, name, &words(&flags));
        await_running(manager, name, 1);
    }
    let repository = cluster.lab().directory().join("repository").display().to_string();
    let prepare = format!(
        "docker node update --availability active node1
         for slot in anchored.1 App.1 wiki.1; do docker exec $slot sh -c \"echo $slot >/own/file\"; done
         docker exec App.1 sh -c 'echo old >/shared/file'
         mkdir {repository}; echo secret >password
         swarm volume repository set {repository} --password-file password --image {}
         swarm volume backup
         docker exec App.1 sh -c 'echo new >/shared/file'
         swarm volume backup cron",
        Restic::IMAGE
    );
    Terminal::on(manager).run(&prepare).ok();
    cluster[1].kill_machine();
    let terminal = Terminal::on(&cluster[0]);

    let said = terminal.run("swarm volume recover App --yes --timeout 60s").ok();
    for line in ["uploads from cron.1's backup", "app.1 runs on node1.", "cron.1 runs on node1."] {
        assert!(said.contains(line) && !said.contains("wiki"), "{said}");
    }
    let read = "docker exec App.1 cat /own/file /shared/file; docker exec cron.1 cat /shared/file";
    assert_eq!(terminal.run(read).ok(), "App.1\nnew\nnew");

    let backup = terminal.copies("anchored", Kind::Backup).remove(0).id;
    let interrupted =
        terminal.run(&format!("timeout -s INT 5 swarm volume use anchored {backup} --yes"));
    assert!(interrupted.stderr.contains("does not get the backup"), "{interrupted}");
    await_output(&cluster[0], &words("service ls"), |it| !it.contains("repository-restore"));

    let stuck = terminal.run("swarm volume recover --yes --timeout 60s 2>&1");
    let at = |text| stuck.stdout.find(text).unwrap_or_else(|| panic!("no {text} in {stuck}"));
    assert!(at("wiki.1 has the new data") < at("\"swarm status\" shows how"), "{stuck}");
    assert!(at("wiki.1 runs on node1.") < at("not recovered: anchored.1;"), "{stuck}");
}

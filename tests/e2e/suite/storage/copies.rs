//! `swarm volume ls`, `use`, `rm` and `try` with the copies on the nodes.

mod recovery;
mod standby;
mod trials;

use swarm_e2e::{
    PATIENCE, await_output, await_running, await_spread, can_run, create_script_service, swarm,
};
use swarm_proto::copies::copy::Kind;
use swarm_testkit::{Daemon, Engine, require_command, wait_until, words};

use crate::support::terminal::Terminal;

/// It refuses to start on data with the file `broken`, as a database does on damaged files.
const SERVER: &str = "if [ -e /data/broken ]; then echo the data is damaged; exit 3; fi; \
                      trap exit TERM; sleep 1000 & wait";

/// Creates the service `db` with the volumes `data` and `files`, each with the file `file`.
fn create(terminal: &Terminal<'_>, manager: &Daemon, flags: &str) {
    let flags = format!(
        "--no-resolve-image --restart-delay 1s --label swarm.volumes=move \
         --mount source=data,target=/data --mount source=files,target=/files {flags}"
    );
    create_script_service(manager, "db", &words(&flags), SERVER).ok();
    await_running(manager, "db", 1);
    write(terminal, "one");
}

#[track_caller]
fn write(terminal: &Terminal<'_>, text: &str) {
    terminal
        .run(&format!("docker exec db.1 sh -c 'echo {text} | tee /data/file /files/file'"))
        .ok();
}

/// The files in both volumes, with their text.
#[track_caller]
fn read(terminal: &Terminal<'_>) -> String {
    terminal.run("docker exec db.1 sh -c 'grep -r . /data /files; true' | xargs").ok()
}

/// Waits until `db` has a copy of this kind, and returns its ID.
#[track_caller]
fn await_copy(terminal: &Terminal<'_>, kind: Kind) -> String {
    wait_until(PATIENCE, &format!("a {kind:?} copy"), || {
        terminal.copies("db", kind).into_iter().next().map(|copy| copy.id)
    })
}

/// The command that the output of `use` names.
#[track_caller]
fn undo(output: &str) -> String {
    let line = output.lines().find_map(|line| line.split_once("To undo this: "));
    format!("{} --yes", line.unwrap_or_else(|| panic!("no undo in {output}")).1)
}

#[test]
fn use_replaces_all_volumes_or_one_and_can_be_undone() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    create(&terminal, &cluster[0], "");
    let table = swarm_e2e::table(&terminal.run("swarm volume ls").ok());
    assert_eq!([0, 2, 3, 5, 6].map(|at| &*table[1][at]), ["db.1", "current", "node1", "2", "8 B"]);

    let emptied = terminal.run("swarm volume use db empty --yes").ok();
    assert!(
        emptied.contains("2 files, 8 B") && emptied.ends_with("db.1 runs on node1."),
        "{emptied}"
    );
    assert_eq!(read(&terminal), "");
    write(&terminal, "two");
    let undone = terminal.run(&undo(&emptied)).ok();
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");

    let partial = terminal.run(&format!("{} --volume files", undo(&undone))).ok();
    assert!(partial.contains("These volumes stay as they are: data."), "{partial}");
    assert_eq!(read(&terminal), "/data/file:one /files/file:two");
    // The replaced copy has only `files`.
    terminal.run(&undo(&partial)).ok();
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");

    let replaced = terminal.copies("db", Kind::Replaced).into_iter().map(|copy| copy.id);
    terminal.run(&format!("swarm volume rm --yes {}", Vec::from_iter(replaced).join(" "))).ok();
    assert_eq!(terminal.run("docker volume ls --quiet | xargs").ok(), "data files");
}

#[test]
fn use_names_and_awaits_a_sharer_whose_name_has_capitals() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    create(&terminal, &cluster[0], "");
    let flags = "--no-resolve-image --restart-delay 1s --label swarm.volumes=move --mount source=files,target=/files";
    create_script_service(&cluster[0], "Cron", &words(flags), SERVER).ok();
    await_running(&cluster[0], "Cron", 1);
    for name in ["Cron", "Cron.1", "cron.1"] {
        let tried =
            terminal.run(&format!("swarm volume try --no-start {name} current cat /files/file"));
        assert_eq!(tried.ok(), "one");
    }
    let own = await_copy(&terminal, Kind::Current);
    let error = terminal.run(&format!("swarm volume try Cron {own} true")).refused();
    assert!(error.contains("is a copy of db.1"), "{error}");

    let said = terminal.run("swarm volume use db empty --yes").ok();
    for line in
        ["cron.1 shares files, so it restarts", "cron.1 runs on node1.", "db.1 runs on node1."]
    {
        assert!(said.contains(line), "{said}");
    }
    assert!(!said.contains("must stop first") && !said.contains("restarts at"), "{said}");
    let said = terminal.run("swarm volume use db empty --volume data --yes").ok();
    assert!(!said.contains("cron"), "{said}");

    terminal.run("docker service rm Cron").ok();
    let error = terminal.run("swarm volume use cron empty").refused();
    assert!(error.contains("deploy it first"), "{error}");
}

#[test]
fn bad_input_is_explained_and_changes_nothing() {
    if !(can_run() && require_command("script")) {
        return;
    }
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    create(&terminal, &cluster[0], "");
    create_script_service(&cluster[0], "web", &["--no-resolve-image"], "sleep 1000").ok();
    let current = await_copy(&terminal, Kind::Current);
    let task = terminal.run("docker service ps --quiet db").ok();
    for (line, expect) in [
        ("ls bd", "name one of these: db"),
        ("ls db.7", "name one of these: db.1"),
        ("ls db/..", "is no name of a service"),
        ("ls web", "give the service the label swarm.volumes"),
        ("use db empty", "add --yes"),
        ("use db latest --yes", "\"swarm volume ls db\" lists the copies"),
        ("use db '' --yes", "there is no copy"),
        ("use db empty --volume logs --yes", "name one of these: data, files"),
        (&format!("rm {current} --yes"), "is the current data of db.1"),
        ("prune --all", "use \"docker volume\""),
        ("rm nothing --yes", "nothing was removed"),
        ("try db nothing", "there is no copy"),
        ("try db psql -U postgres", "psql is no copy"),
        ("try db --no-start current ls", "before the service"),
        ("recover bd --yes", "name one of these: db"),
        ("try --no-start db current", "needs a command"),
        ("try db current --no-start ls", "before the service"),
        ("recover --from-other-swarm --yes", "has no backup of such a swarm"),
    ] {
        let error = terminal.run(&format!("swarm volume {line}")).refused();
        assert!(error.contains(expect), "{line}: {error}");
    }
    let declined = terminal.answer("swarm volume use db empty", "echo n");
    assert!(!declined.success() && declined.stdout.contains("nothing was changed"), "{declined}");
    for line in [&format!("use db {current}"), "recover", "recover db"] {
        let said = terminal.run(&format!("swarm volume {line}")).ok();
        assert!(said.contains("othing was changed"), "{line}: {said}");
    }
    assert_eq!(terminal.run("docker service ps --quiet db").ok(), task);
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");
}

#[test]
fn use_shows_why_the_service_fails_and_needs_no_task() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    create(&terminal, &cluster[0], "");
    terminal.run("docker exec db.1 touch /data/broken").ok();
    let emptied = terminal.run("swarm volume use db empty --yes").ok();
    write(&terminal, "two");
    let failed = terminal.run(&undo(&emptied));
    assert!(failed.stdout.contains("  the data is damaged"), "{failed}");
    let error = failed.refused();
    let (cause, way_back) = error.split_once("To go back: ").expect("a way back");
    assert!(cause.contains("non-zero exit (3)"), "{error}");

    terminal.run("docker service scale db=0").ok();
    let said = terminal.run(&format!("{way_back} --yes")).ok();
    assert!(said.contains("has no task now"), "{said}");
    terminal.run("docker service scale --detach db=1").ok();
    await_running(&cluster[0], "db", 1);
    assert_eq!(read(&terminal), "/data/file:two /files/file:two");
}

#[test]
fn use_restarts_a_task_that_waits_for_its_health_check() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    create(&terminal, &cluster[0], "");
    terminal.run("docker exec db.1 touch /data/damaged").ok();
    let check =
        "--health-cmd 'test ! -e /data/damaged' --health-interval 1s --health-start-period 1h";
    terminal.run(&format!("docker service update --detach {check} db")).ok();
    await_output(&cluster[0], &["ps"], |containers| containers.contains("health: starting"));

    terminal.run("swarm volume use db empty --yes --timeout 1m").ok();
    assert_eq!(read(&terminal), "");
}

#[test]
#[ignore = "long: three moves"]
fn a_move_voids_an_open_question_and_leaves_a_copy_to_use() {
    if !(can_run() && require_command("script")) {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let terminal = Terminal::on(manager);
    create(&terminal, manager, "--constraint node.role==manager");
    let move_first = "until grep -qs Continue typescript; do sleep 0.1; done
        docker service update --quiet --no-resolve-image --constraint-rm node.role==manager \
          --constraint-add node.role==worker db >&2; echo y";
    let late = terminal.answer("swarm volume use db empty", move_first);
    assert!(!late.success() && late.stdout.contains("changed hands"), "{late}");
    assert!(!late.stdout.contains("rpc error"), "{late}");
    await_spread(manager, "db", &[("node2", 1)]);
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");

    write(&terminal, "two");
    let source = await_copy(&terminal, Kind::Moved);
    // The service's constraint takes that copy to the worker too.
    let used = terminal.run(&format!("swarm volume use db.1 {} --yes", &source[..6])).ok();
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");
    terminal.run(&undo(&used)).ok();
    assert_eq!(read(&terminal), "/data/file:two /files/file:two");
}

#[test]
#[ignore = "long: a node must count as down, and come back"]
fn the_data_of_a_returned_node_waits_for_a_decision() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(2);
    cluster[0].docker_line("node update --availability pause node1").ok();
    create(&Terminal::on(&cluster[0]), &cluster[0], "");
    cluster[0].docker_line("node update --availability active node1").ok();
    cluster[1].kill_machine();
    let terminal = Terminal::on(&cluster[0]);
    let unhelped = terminal.run("swarm volume recover --yes");
    assert!(
        !unhelped.success() && unhelped.stdout.contains("db.1 has no good backup"),
        "{unhelped}"
    );
    let listed = terminal.run("swarm volume ls db").ok();
    assert!(listed.contains("node2 (away)") && listed.contains("waits for its data"), "{listed}");
    let partial = terminal.run("swarm volume use db empty --volume files").refused();
    assert!(partial.contains("leave --volume out"), "{partial}");
    terminal.run("swarm volume use db empty --yes").ok();
    write(&terminal, "two");

    cluster[1].restart();
    await_output(&cluster[0], &words("node ls --format {{.Status}}"), |it| it == "Ready\nReady");
    let terminal = Terminal::on(&cluster[0]);
    let returned = await_copy(&terminal, Kind::Returned);
    assert_eq!(read(&terminal), "/data/file:two /files/file:two");
    let tried = terminal.run(&format!("swarm volume try --no-start db {returned} cat /data/file"));
    assert_eq!(tried.ok(), "one");
    let used = terminal.run(&format!("swarm volume use db {returned} --yes")).ok();
    assert!(used.ends_with("db.1 runs on node2."), "{used}");
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");
}

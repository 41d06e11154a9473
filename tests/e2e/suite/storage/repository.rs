//! The swarm's repository of backups, with real restic, and rclone and sshd as servers.

mod faults;
mod managers;
mod replicas;
mod servers;
mod small_disk;

use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_running, can_run, create_idle_service, load_image,
};
use swarm_proto::repository::Overview;
use swarm_testkit::{Cluster, Daemon, Engine, Output, Restic, swarm_binary, wait_until, words};

/// `set` opens the repository in the directory `repo`.
const FUNCTIONS: &str = r#"set_() { swarm volume repository set "$@" --image $RESTIC; }
    set_repo() { mkdir -p repo; set_ $PWD/repo --password-file password "$@"; }"#;

fn has_tools() -> bool {
    can_run() && Restic::require_tools()
}

/// Runs a script in the directory that all hosts share. There, restic itself can read the repository `repo`.
fn sh(node: &Daemon, script: &str) -> Output {
    node.host().strict_shell(&format!(
        "cd {}/..; export DOCKER_HOST=unix://{} RESTIC={}; swarm() {{ {} \"$@\"; }}; {FUNCTIONS}
         restic() {{ RESTIC_PASSWORD=secret command restic --no-cache -r repo \"$@\"; }}
         printf '\\357\\273\\277secret\\r\\n' >password; {script}",
        node.host().directory().display(),
        node.socket().display(),
        Restic::IMAGE,
        swarm_binary().display()
    ))
}

fn swarm(nodes: usize) -> Cluster {
    let cluster = swarm_e2e::swarm(nodes);
    cluster.daemons().iter().for_each(Restic::load_into);
    cluster
}

/// A service that asks for backups, and has a file with this text.
fn create_db(manager: &Daemon, text: &str, flags: &str) {
    let create = format!(
        "docker service create -d --no-resolve-image --name db --stop-signal KILL --mount src=data,dst=/data {flags} \
         --label swarm.volumes=keep --label swarm.backup=on {IMAGE} \
         sh -c '[ -e /data/file ] || echo {text} >/data/file; cat /data/file; exec sleep 1000'"
    );
    sh(manager, &create).ok();
    await_output(manager, &["service", "logs", "--raw", "db"], |it| it.contains(text));
}

fn overview(manager: &Daemon) -> Overview {
    let json = sh(manager, "swarm volume repository show --format json").ok();
    serde_json::from_str(&json).expect("an overview")
}

/// Waits until this swarm has so many backups of a slot, and returns the newest one's ID.
fn await_backups(manager: &Daemon, slot: &str, count: u32) -> String {
    wait_until(PATIENCE, &format!("{count} backups of {slot}"), || {
        let Overview { shelves, swarm_id, .. } = overview(manager);
        let shelf = shelves.into_iter().find(|it| it.slot == slot && it.swarm_id == swarm_id)?;
        Some(shelf.newest.filter(|_| shelf.count == count)?.id)
    })
}

fn await_no_leftovers(manager: &Daemon) {
    wait_until(PATIENCE, "no jobs and no secrets", || {
        sh(manager, "docker service ls -qf name=swarm-; docker secret ls -q")
            .ok()
            .is_empty()
            .then_some(())
    });
}

#[test]
fn one_command_backs_up_the_data_and_the_state() {
    if !has_tools() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    create_db(manager, "first", "");
    let said = sh(manager, "swarm volume backup").refused();
    assert!(said.contains("swarm: the swarm has no repository"), "{said}");
    // PowerShell's `>` writes UTF-16. restic itself opens the repository with the plain password below.
    let said = sh(manager, "echo secret | iconv -t utf-16 >password; set_repo").ok();
    assert!(said.contains("Created a new") && said.contains("first backups begin now"), "{said}");
    let first = await_backups(manager, "db.1", 1);
    await_backups(manager, "swarm", 1);

    let said =
        sh(manager, "docker exec db.1 sh -c 'echo second >/data/file'; swarm volume backup db")
            .ok();
    let second = await_backups(manager, "db.1", 2);
    assert!(
        said.contains(&format!("db.1: backup {second}")) && said.contains("1 file, 7"),
        "{said}"
    );
    let dump = |id| format!("restic dump {id} /backup/data/file");
    assert_eq!(sh(manager, &format!("{}; {}", dump(first), dump(second))).ok(), "first\nsecond");
    let shown =
        sh(manager, "docker service inspect $(docker service ls -q); swarm volume repository show")
            .ok();
    assert!(!shown.contains("=secret") && !shown.contains("\"secret\""), "{shown}");

    sh(manager, "swarm volume repository rm").ok();
    await_no_leftovers(manager);
}

#[test]
fn a_renamed_service_can_use_its_earlier_backups() {
    if !has_tools() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    create_db(manager, "first", "");
    sh(manager, "set_repo").ok();
    let backup = await_backups(manager, "db.1", 1);
    sh(manager, "docker exec db.1 sh -c 'echo second >/data/file'").ok();
    let create = |name: &str, mounts: &str| {
        let flags = format!("--no-resolve-image --label swarm.volumes=keep {mounts}");
        create_idle_service(manager, name, &words(&flags));
        await_running(manager, name, 1);
    };
    let is_listed = |name| sh(manager, &format!("swarm volume ls {name}")).ok().contains(&backup);
    create("postgres", "--mount src=data,dst=/data");
    assert!(!is_listed("postgres"), "db still exists");

    sh(manager, "docker service rm db").ok();
    create("more", "--mount src=data,dst=/data --mount src=files,dst=/files");
    assert!(!is_listed("more"), "the backup lacks one of its volumes");
    sh(manager, &format!("swarm volume use postgres {backup} --yes")).ok();
    assert_eq!(sh(manager, "docker exec postgres.1 cat /data/file").ok(), "first");
}

#[test]
fn the_password_of_a_job_does_not_open_the_swarms_state() {
    if !has_tools() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    create_db(manager, "first", "");
    sh(manager, "set_repo; set_repo").ok();
    let keys = sh(manager, "restic key list").ok();
    assert_eq!(keys.matches("nodes").count(), 1, "{keys}");
    await_backups(manager, "db.1", 1);
    let state = await_backups(manager, "swarm", 1);

    // Root on a worker has the secrets of the job that backs up its volumes.
    let steal = format!(
        "secret=$(docker service inspect swarm-backup-db --format '{{{{range .Spec.TaskTemplate.ContainerSpec.Secrets}}}}{{{{.SecretName}}}}{{{{end}}}}')
         docker service create -q --no-resolve-image --name thief --mode replicated-job --secret src=$secret,target=loot \
             --mount type=bind,src=$PWD,dst=/out {IMAGE} cp /run/secrets/loot /out/stolen
         command restic --no-cache -r repo -p stolen dump {state} /backup/swarm.backup >state"
    );
    sh(manager, &steal).ok();
    let fresh = Daemon::start(cluster.lab().host("fresh"), &[]);
    let restore =
        format!("swarm restore --force --advertise-addr {} state", fresh.host().address());
    let said = sh(&fresh, &restore).refused();
    assert!(said.contains("the backup is encrypted"), "{said}");
    let said = sh(&fresh, &format!("{restore} --key stolen")).refused();
    assert!(said.contains("does not open with this key"), "{said}");
    sh(&fresh, &format!("{restore} --key password")).ok();

    let remove_key = "restic key remove $(restic key list | awk '/nodes/ { print $1 }')";
    let said = sh(manager, &format!("{remove_key}; swarm volume backup db")).refused();
    assert!(said.contains("has lost the key for the nodes"), "{said}");
}

#[test]
fn a_repository_that_does_not_open_changes_nothing() {
    if !has_tools() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    sh(manager, "restic init; echo wrong >wrong").ok();
    for (command, expect) in [
        ("set_ $PWD/repo --password-file wrong", "the password does not open the repository"),
        ("set_ $PWD/missing --password-file password", "node1 lacks the directory"),
        ("set_ $PWD/repo --password-file secret", "can't read the file of --password-file"),
        ("set_ repo --password-file password", "absolute path"),
        ("echo a | iconv -t utf-16le >password; set_repo", "UTF-16 without a byte order mark"),
        ("set_repo --timezone Mars/X", "swarm: --timezone \"Mars/X\": "),
        ("set_repo --schedule daily", "swarm: --schedule \"daily\": "),
    ] {
        let said = sh(manager, command).refused();
        assert!(said.contains(expect), "{command}: {said}");
    }
    assert_eq!(overview(manager).settings, None);
    await_no_leftovers(manager);
}

#[test]
#[ignore = "long: restic runs twenty times"]
fn the_retention_thins_out_only_own_backups_and_a_check_finds_damage() {
    if !has_tools() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    // Five days of a service that was removed since, of which the last two have lost its data, and another swarm's days.
    let history = r#"restic init -q; own=$(docker info -f {{.Swarm.Cluster.ID}})
        for entry in $own:1:900000 $own:2:900000 $own:3:900000 $own:4:0 $own:5:0 other:1:9 other:2:9; do
            IFS=: read -r swarm day bytes <<END
$entry
END
            manifest=$(printf '{"SwarmId":"%s","Slot":"old.1","TakenMs":%s,"Volumes":[{"Name":"v","Bytes":%s}]}' \
                $swarm $((day * 86400000)) $bytes | base64 -w0)
            restic backup -q --tag swarm-backup,day=$swarm$day,manifest=$manifest password
        done
        restic backup -q --tag day=users password"#;
    sh(manager, history).ok();
    let said =
        sh(manager, "set_repo --keep-last 1 --keep-daily 1 --keep-weekly 0 --keep-monthly 0").ok();
    assert!(said.contains("2 backups of other swarms (old.1)"), "{said}");
    await_backups(manager, "old.1", 2);
    let days = sh(manager, r#"restic snapshots --json | grep -o 'day=[^"]*' | sort"#).ok();
    let mut days =
        Vec::from_iter(days.lines().map(|it| it.replace(&overview(manager).swarm_id, "own")));
    days.sort();
    assert_eq!(days, ["day=other1", "day=other2", "day=own3", "day=own5", "day=users"]);

    await_backups(manager, "swarm", 1);
    sh(manager, "swarm volume repository check; mv repo/data aside; mkdir repo/data").ok();
    assert!(sh(manager, "swarm volume repository check").refused().contains("is damaged"));
    assert!(sh(manager, "swarm status").stdout.contains("the repository of backups is damaged"));
    sh(manager, "rm -r repo/data; mv aside repo/data; swarm volume repository check").ok();
    assert!(!sh(manager, "swarm status").stdout.contains("damaged"));
}

#[test]
#[ignore = "long: two swarms, one after the other"]
fn a_new_machine_gets_the_state_and_the_builds_and_holds_its_schedules() {
    if !has_tools() {
        return;
    }
    let mut cluster = swarm(1);
    let fresh = Daemon::start(cluster.lab().host("fresh"), &[]);
    Restic::load_into(&fresh);
    load_image(&fresh);
    create_db(&cluster[0], "first", "");
    let prepare = format!(
        r"mkdir app; printf 'FROM {IMAGE}\nRUN echo built >/text\n' >app/Dockerfile; docker build -qt app app
          docker service create -d --name app app sh -c 'cat /text; exec sleep 1000'
          docker service create -d --no-resolve-image --name mail --mode replicated-job --label 'swarm.cron=* * * * * *' \
              --label swarm.cron.concurrency=allow --mount type=bind,src=$PWD,dst=/out \
              --hostname {{{{.Node.Hostname}}}} {IMAGE} sh -c 'echo >>/out/sent-$(hostname)'
          set_repo"
    );
    sh(&cluster[0], &prepare).ok();
    await_backups(&cluster[0], "swarm", 1);
    await_backups(&cluster[0], "db.1", 1);
    // The state knows nothing of this backup.
    sh(&cluster[0], "swarm volume backup db").ok();
    let newest = await_backups(&cluster[0], "db.1", 2);
    cluster[0].kill_machine();

    let address = fresh.host().address();
    let restore =
        format!("swarm restore --advertise-addr {address} --image $RESTIC --repository $PWD/repo");
    let said = sh(&fresh, &format!("echo wrong | {restore} --password-file -")).refused();
    assert!(said.contains("the password does not open"), "{said}");
    let said = sh(&fresh, &format!("{restore} --password-file password")).ok();
    assert!(said.contains("swarm volume recover"), "{said}");
    assert_eq!(await_backups(&fresh, "db.1", 2), newest);
    await_output(&fresh, &["ps", "--filter", "name=app", "-q"], |it| !it.is_empty());
    assert_eq!(sh(&fresh, "docker exec app.1 cat /text; docker ps -aqf name=restic").ok(), "built");

    assert!(sh(&fresh, "swarm volume backup").refused().contains("repository resume"));
    assert!(sh(&fresh, "swarm status").stdout.contains("swarm volume repository resume"));
    // Only the runs that were under way in the backup may be repeated.
    let sent =
        || sh(&fresh, "touch sent-fresh; wc -l <sent-fresh").ok().parse::<u32>().expect("a number");
    std::thread::sleep(std::time::Duration::from_secs(4));
    assert!(sent() <= 2);
    assert_eq!(sh(&fresh, "docker service ls -qf name=swarm-backup").ok(), "");

    sh(&fresh, "swarm volume repository resume").ok();
    wait_until(PATIENCE, "the schedule", || (sent() > 3).then_some(()));
    await_backups(&fresh, "swarm", 2);
}

#[test]
#[ignore = "long: two nodes"]
fn a_drained_manager_backs_up_the_state_and_a_node_needs_the_shared_directory() {
    if !has_tools() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    sh(manager, "docker node update --availability drain node1; set_repo").ok();
    await_backups(manager, "swarm", 1);
    // For the nodes, this is as if a mount were missing, or led elsewhere.
    sh(manager, "mv repo aside; mkdir repo").ok();
    create_db(manager, "first", "--constraint node.role==worker");
    let said = sh(manager, "swarm volume backup db").refused();
    assert!(said.contains("on node2 holds no repository") && said.contains("all nodes"), "{said}");
    let said = sh(manager, "restic init; swarm volume backup db").refused();
    assert!(said.contains("on node2 holds another repository"), "{said}");
    sh(manager, "rm -r repo; mv aside repo; swarm volume backup db").ok();
}

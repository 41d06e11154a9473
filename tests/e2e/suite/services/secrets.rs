//! Secrets and configs in services: what a task sees, and what its node keeps.

use std::fs;

use swarm_e2e::{PATIENCE, await_output, await_running, can_run, create_service, swarm};
use swarm_testkit::{Daemon, Engine, Output, wait_until, words};

const PASSWORD: &str = "correct-horse-battery-staple";
const TEMPLATE: &str = r#"{{.Service.Name}} {{env "MODE"}} {{secret "password"}}"#;

#[test]
fn files_outlive_restarts_and_end_with_their_task() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(2);
    let container = serve_files(&cluster[0], &cluster[1]);
    assert_eq!(mounts(&cluster[0]), Vec::<String>::new(), "the manager runs no task");
    let directories = mounts(&cluster[1]);
    assert_eq!(directories.len(), 1);
    let mut as_owner = cluster[1].host().command("setpriv");
    as_owner.args(["--reuid=1000", "--regid=2000", "--clear-groups", "ls", &directories[0]]);
    assert!(Output::of(&mut as_owner).refused().contains("Permission denied"));
    assert_not_on_disk(&cluster[1]);

    // The restarted daemon has no manager that could send the secret again.
    cluster[0].kill();
    cluster[1].kill();
    cluster[1].restart();
    cluster[1].docker(&["restart", "-t", "0", &container]).ok();
    check_files(&cluster[1], &container);

    let pid = cluster[1].inspect(&container, "{{.State.Pid}}");
    cluster[1].kill();
    Output::of(cluster[1].host().command("kill").args(["-KILL", &pid])).ok();
    cluster[1].restart();
    await_no_files(&cluster[1]);
    let refusal = cluster[1].docker(&["start", &container]).refused();
    assert!(refusal.contains("only available while its task runs"), "{refusal}");
    assert_not_on_disk(&cluster[1]);
}

#[test]
fn a_secret_can_be_removed_after_its_rotation() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let node = &cluster[0];
    serve_files(node, node);
    for (kind, name) in [("secret", "password"), ("config", "settings")] {
        let refusal = node.docker(&[kind, "rm", name]).refused();
        assert!(refusal.contains("is in use by the following service: files"), "{refusal}");
    }
    node.docker_given(&["secret", "create", "next", "-"], "rotated").ok();
    let update = "service update --detach --secret-rm password --secret-add source=next,target=password files";
    node.docker_line(update).ok();
    wait_until(PATIENCE, "a task with the new secret", || {
        let container = node.docker(&["ps", "--quiet"]).ok();
        let settings = node.docker(&["exec", &container, "cat", "/etc/app/settings"]);
        (settings.stdout.trim() == "files fast rotated").then_some(())
    });
    assert_eq!(mounts(node).len(), 1, "the stopped container keeps no files");
    node.docker(&["secret", "rm", "password"]).ok();
    node.docker(&["service", "rm", "files"]).ok();
    await_no_files(node);
}

#[test]
fn tasks_say_what_is_wrong_with_their_files() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let node = &cluster[0];
    for (command, data) in [
        ("secret create password -", PASSWORD),
        ("secret create --template-driver golang broken -", "{{hunter2}}"),
        ("config create --template-driver golang settings -", TEMPLATE),
        ("config create --template-driver jinja foreign -", "text"),
    ] {
        node.docker_given(&words(command), data).ok();
    }
    // The node has the secret, but only for this service.
    create_sleeper(node, "entitled", "--secret password");
    await_running(node, "entitled", 1);
    let cases = [
        ("--config settings", "secret target password not found"),
        ("--config foreign", "config 'foreign': unrecognized template type"),
        ("--secret broken", "secret 'broken': line 1: the template is malformed"),
        ("--secret source=password,uid=app", "must be a numeric ID"),
        ("--secret source=password,gid=-1", "invalid gid"),
        ("--secret source=password,target=/", "it must name a file"),
        ("--secret source=password,target=/bin", "at /bin: it is a directory"),
        ("--secret source=password,target=/bin/busybox/key", "/bin/busybox is not a directory"),
        ("--secret source=password,target=/proc/key", "inside /proc"),
    ];
    for (index, (flags, expect)) in cases.into_iter().enumerate() {
        let name = format!("bad{index}");
        create_sleeper(node, &name, &format!("--restart-condition none {flags}"));
        let errors = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", &name];
        await_output(node, &errors, |error| error.contains(expect));
    }
    assert_eq!(mounts(node).len(), 1);
    assert!(!node.log().contains("hunter2"));
    node.docker(&["swarm", "leave", "--force"]).ok();
    await_no_files(node);
}

/// Runs the service `files` on the worker, and checks its secret and its config. Returns the container's ID.
pub(crate) fn serve_files(manager: &impl Engine, worker: &impl Engine) -> String {
    manager.docker_given(&words("secret create password -"), PASSWORD).ok();
    manager
        .docker_given(&words("config create --template-driver golang settings -"), TEMPLATE)
        .ok();
    let flags = format!(
        "--constraint node.hostname=={} --env MODE=fast --secret source=password,uid=1000,gid=2000,mode=0440 \
         --config source=settings,target=/etc/app/settings",
        worker.host().name()
    );
    create_sleeper(manager, "files", &flags);
    await_running(manager, "files", 1);
    let container = worker.docker(&["ps", "--quiet", "--filter", "name=^files[.]"]).ok();
    check_files(worker, &container);
    container
}

fn check_files(worker: &impl Engine, container: &str) {
    let script = "for file in /run/secrets/password /etc/app/settings; do
        echo changed > $file
        echo $(stat -f -c %T $file) $(stat -c '%u:%g %a' $file) $(cat $file)
    done";
    assert_eq!(
        worker.docker(&["exec", container, "sh", "-c", script]).ok(),
        format!("tmpfs 1000:2000 440 {PASSWORD}\ntmpfs 0:0 444 files fast {PASSWORD}")
    );
}

/// Creates a service whose tasks sleep until they are killed.
fn create_sleeper(manager: &impl Engine, name: &str, flags: &str) {
    let flags = format!("--no-resolve-image --stop-signal KILL {flags}");
    create_service(manager, name, &words(&flags), &["sleep", "1000"]).ok();
}

/// The mount points of secrets on a node.
fn mounts(node: &Daemon) -> Vec<String> {
    let table = fs::read_to_string(format!("/proc/{}/mounts", node.pid())).expect("the mounts");
    let points = table.lines().filter_map(|line| line.split(' ').nth(1));
    points.filter(|point| point.contains("/exec/secrets/")).map(str::to_owned).collect()
}

fn await_no_files(node: &Daemon) {
    let directory = node.host().directory().join("exec/secrets");
    wait_until(PATIENCE, "the files to be removed", || {
        let is_empty = fs::read_dir(&directory).expect("the directory").next().is_none();
        (is_empty && mounts(node).is_empty()).then_some(())
    });
}

/// Searches the node's directories and its log from outside its mount namespace, where only the disk is visible.
fn assert_not_on_disk(node: &Daemon) {
    let mut grep = std::process::Command::new("grep");
    grep.args(["-rls", PASSWORD]).arg(node.host().directory());
    assert_eq!(Output::of(&mut grep).stdout, "");
}

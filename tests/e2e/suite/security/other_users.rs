//! Other users of the host must not be able to read private data of services and containers in the daemon's files.

use std::path::Path;

use swarm_testkit::{Daemon, Engine, Lab, Output, busybox_image_tar, require_command};

use swarm_e2e::{IMAGE, await_running, can_run, file_on};

const SECRET: &str = "known-secret";

fn as_other_user(daemon: &Daemon, script: &str, arguments: &[&Path]) -> String {
    let mut command = daemon.host().command("setpriv");
    command.args(["--reuid=65534", "--regid=65534", "--clear-groups", "sh", "-c", script, "sh"]);
    Output::of(command.args(arguments)).stdout
}

/// Searches directories as an unprivileged user, for the secret and for setuid programs.
fn search(daemon: &Daemon, directories: &[&Path]) -> (String, String) {
    let run = |script: &str| as_other_user(daemon, script, directories);
    let found = run(&format!("grep -rl {SECRET} \"$@\" 2>/dev/null"));
    (found, run("find \"$@\" -perm -4000 2>/dev/null"))
}

#[test]
fn other_users_can_not_read_secrets_or_run_setuid_programs() {
    if !can_run() || !require_command("setpriv") {
        return;
    }
    let lab = Lab::new();
    let host = lab.host("node1");
    // The lab's own directory is private; the daemon's files must not depend on that.
    make_accessible(host.directory());
    let daemon = Daemon::start_with_umask(host, 0o000, &[]);
    let image = file_on(&daemon, "image.tar", &busybox_image_tar(IMAGE));
    daemon.docker(&["load", "--input", image.to_str().expect("plain")]).ok();
    std::fs::remove_file(image).expect("remove the archive");
    daemon.docker(&["swarm", "init", "--advertise-addr", "10.77.0.1"]).ok();
    let variable = format!("PASSWORD={SECRET}");
    let service = ["service", "create", "--detach", "--name", "web", "--env", &variable, IMAGE];
    daemon.docker(&[&service[..], &["sleep", "1000"]].concat()).ok();
    let script = format!(
        "echo {SECRET} > /data/file; echo {SECRET} > /file; cp /bin/busybox /su; chmod 4755 /su; echo {SECRET}; sleep 1000"
    );
    let run = ["run", "--detach", "--name", "own", "--volume", "kept:/data", "--env", &variable];
    daemon.docker(&[&run[..], &[IMAGE, "sh", "-c", &script]].concat()).ok();
    await_running(&daemon, "web", 1);
    swarm_e2e::await_output(&daemon, &["logs", "own"], |output| output.contains(SECRET));
    let directory = daemon.host().directory().to_owned();
    let directories = [directory.join("data"), directory.join("exec")];
    let directories = directories.each_ref().map(|directory| directory.as_path());
    assert_eq!(search(&daemon, &directories), (String::new(), String::new()));
    // Check that the search itself works.
    let open = directory.join("open");
    std::fs::write(&open, SECRET).expect("write");
    assert_eq!(search(&daemon, &[&open]).0, open.to_str().expect("plain"));
    // A container's user does not need access to its files on the host.
    let user = ["run", "--rm", "--user", "65534", "--volume", "kept:/data", IMAGE];
    std::fs::set_permissions(directories[0], std::os::unix::fs::PermissionsExt::from_mode(0o700))
        .expect("close the data root");
    assert_eq!(daemon.docker(&[&user[..], &["cat", "/data/file"]].concat()).ok(), SECRET);
}

/// Whoever can open a file can lock it, and so keep the daemon from starting.
#[test]
fn other_users_can_not_open_a_lock() {
    if !can_run() || !require_command("setpriv") {
        return;
    }
    let host = Lab::new().host("node1");
    make_accessible(host.directory());
    let mut daemon = Daemon::start_with_umask(host, 0o000, &[]);
    let locks =
        ["data", "exec"].map(|root| daemon.host().directory().join(root).join("daemon.lock"));
    let locks = locks.each_ref().map(|lock| lock.as_path());
    let opened =
        |daemon: &Daemon| as_other_user(daemon, "for f; do cat $f && echo open; done", &locks);
    assert_eq!(opened(&daemon), "");
    // Earlier versions left the file readable.
    std::fs::set_permissions(locks[1], std::os::unix::fs::PermissionsExt::from_mode(0o644))
        .expect("change the permissions");
    assert_eq!(opened(&daemon), "open");
    daemon.stop();
    daemon.restart();
    assert_eq!(opened(&daemon), "");
}

/// Makes this directory and those above it readable for everybody.
fn make_accessible(directory: &Path) {
    let mode: std::fs::Permissions = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    let temporary = std::env::temp_dir();
    for directory in directory.ancestors().take_while(|directory| *directory != temporary) {
        std::fs::set_permissions(directory, mode.clone()).expect("change the permissions");
    }
}

//! Creates services of the tests' image with `docker service create`.

use swarm_testkit::{Engine, Output};

use crate::IMAGE;

/// Creates a service that runs this command, without waiting for its tasks.
pub fn create_service(
    manager: &impl Engine,
    name: &str,
    flags: &[&str],
    command: &[&str],
) -> Output {
    let create = ["service", "create", "--detach", "--name", name];
    manager.docker(&[&create[..], flags, &[IMAGE], command].concat())
}

/// Like [`create_service`], for tasks that run a shell script.
pub fn create_script_service(
    manager: &impl Engine,
    name: &str,
    flags: &[&str],
    script: &str,
) -> Output {
    create_service(manager, name, flags, &["sh", "-c", script])
}

/// Creates a service whose tasks run until they get SIGTERM, with a grace period of two seconds.
#[track_caller]
pub fn create_idle_service(manager: &impl Engine, name: &str, flags: &[&str]) {
    let flags = [&["--stop-grace-period", "2s"], flags].concat();
    let script = "trap exit TERM; while :; do sleep 0.1; done";
    create_script_service(manager, name, &flags, script).ok();
}

/// Creates a service with this number of tasks, which sleep until they get SIGTERM.
#[track_caller]
pub fn create_replicas(manager: &impl Engine, name: &str, replicas: usize, flags: &[&str]) {
    let replicas = replicas.to_string();
    let flags = [&["--replicas", &replicas], flags].concat();
    // A container's first process ignores SIGTERM unless it handles it.
    let script = "trap 'exit 0' TERM; sleep 1000 & wait";
    create_script_service(manager, name, &flags, script).ok();
}

//! The processes behind the shims: the spawner that forks them, and the keeper of their executable.

use std::fs::{self, File};
use std::io::ErrorKind;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_e2e::{IMAGE, PATIENCE, can_run, load_image};
use swarm_testkit::{Daemon, Engine, Lab, swarm_binary, wait_until};

#[test]
fn a_lost_spawner_or_keeper_harms_no_container() {
    let Some(daemon) = start() else { return };
    let container = daemon.docker(&["run", "--detach", IMAGE, "sleep", "1000"]).ok();
    for generations in [1, 2] {
        let running = daemon.docker(&["run", "--detach", IMAGE, "sleep", "1000"]).ok();
        let lost = (0..generations).fold(shim_of(&daemon, &running), |child, _| parent(child));
        let expected = ["swarm-spawner", "swarm-keeper"][generations - 1];
        assert_eq!(name(lost), expected);
        kill(lost, Signal::SIGKILL).expect("kill");
        wait_until(PATIENCE, "its end", || kill(lost, None).err());
        assert_eq!(daemon.docker(&["exec", &container, "echo", "alive"]).ok(), "alive");
    }
    let later = daemon.docker(&["run", "--detach", IMAGE, "sleep", "1000"]).ok();
    assert_eq!(name(parent(parent(shim_of(&daemon, &later)))), "swarm-keeper");
    daemon.docker(&["kill", &container]).ok();
    assert_eq!(daemon.docker(&["wait", &container]).ok(), "137");
}

#[test]
fn the_executable_cannot_be_overwritten_until_the_last_shim_has_ended() {
    let Some(mut daemon) = start() else { return };
    let executable = daemon.host().directory().join("swarm");
    fs::copy(swarm_binary(), &executable).expect("copy the executable");
    daemon.stop();
    daemon.restart_from(executable.clone());
    let container = daemon.docker(&["run", "--detach", IMAGE, "sleep", "1000"]).ok();
    let process = process_of(&daemon, &container);
    daemon.stop();

    let open = || File::options().write(true).open(&executable).map_err(|error| error.kind());
    assert_eq!(open().err(), Some(ErrorKind::ExecutableFileBusy));
    kill(process, Signal::SIGKILL).expect("kill");
    wait_until(PATIENCE, "the end of all its processes", || open().ok());
}

/// A shim with the spawner's socket could launch other containers.
#[test]
fn a_shim_has_no_file_of_the_spawner() {
    let Some(daemon) = start() else { return };
    let container = daemon.docker(&["run", "--detach", IMAGE, "sleep", "1000"]).ok();
    let files = |process: Pid| -> Vec<_> {
        let entries = fs::read_dir(format!("/proc/{process}/fd")).expect("its files").flatten();
        let targets = entries.filter_map(|entry| fs::read_link(entry.path()).ok());
        targets.filter(|target| target != std::path::Path::new("/dev/null")).collect()
    };
    let shim = shim_of(&daemon, &container);
    let of_spawner = files(parent(shim));
    assert_eq!(of_spawner.len(), 3, "a socket, a log and a namespace: {of_spawner:?}");
    assert!(!files(shim).iter().any(|file| of_spawner.contains(file)));
}

#[test]
fn programs_start_without_ignored_signals() {
    let Some(daemon) = start() else { return };
    let container = daemon.docker(&["run", "--detach", IMAGE, "sleep", "1000"]).ok();
    for status in ["/proc/1/status", "/proc/self/status"] {
        let ignored = daemon.docker(&["exec", &container, "grep", "SigIgn", status]).ok();
        assert_eq!(ignored, "SigIgn:\t0000000000000000", "{status}");
    }
}

#[test]
fn an_exec_ends_with_its_shim() {
    let Some(daemon) = start() else { return };
    let container = daemon.docker(&["run", "--detach", IMAGE, "sleep", "1000"]).ok();
    daemon.docker(&["exec", "--detach", &container, "sleep", "2000"]).ok();
    let find_exec = || {
        let processes = daemon.docker(&["top", &container]).ok();
        let line = processes.lines().find(|line| line.ends_with("sleep 2000"))?;
        line.split_whitespace().nth(1)?.parse().ok().map(Pid::from_raw)
    };
    let shim = parent(wait_until(PATIENCE, "the exec", find_exec));
    assert_eq!(name(shim), "swarm-shim");
    kill(shim, Signal::SIGKILL).expect("kill");
    wait_until(PATIENCE, "its end", || find_exec().is_none().then_some(()));
    assert_eq!(daemon.inspect(&container, "{{.State.Status}}"), "running");
}

#[test]
fn an_exec_names_the_end_of_its_container_before_the_shim_has_reported_it() {
    let Some(daemon) = start() else { return };
    let container = daemon.docker(&["run", "--detach", IMAGE, "sleep", "1000"]).ok();
    let process = process_of(&daemon, &container);
    let shim = parent(process);
    kill(shim, Signal::SIGSTOP).expect("stop");
    kill(process, Signal::SIGKILL).expect("kill");
    wait_until(PATIENCE, "its end", || fs::read_link(format!("/proc/{process}/ns/mnt")).err());
    let exec = daemon.docker(&["exec", &container, "true"]);
    kill(shim, Signal::SIGCONT).expect("continue");
    assert_eq!((exec.status, exec.stdout), (126, format!("Container {container} is not running")));
}

fn start() -> Option<Daemon> {
    let daemon = can_run().then(|| Daemon::start(Lab::new().host("node"), &[]))?;
    load_image(&daemon);
    Some(daemon)
}

fn process_of(daemon: &Daemon, container: &str) -> Pid {
    Pid::from_raw(daemon.inspect(container, "{{.State.Pid}}").parse().expect("a process"))
}

pub(crate) fn shim_of(daemon: &Daemon, container: &str) -> Pid {
    parent(process_of(daemon, container))
}

fn name(process: Pid) -> String {
    fs::read_to_string(format!("/proc/{process}/comm")).expect("a process").trim_end().to_owned()
}

pub(crate) fn parent(process: Pid) -> Pid {
    let status = fs::read_to_string(format!("/proc/{process}/status")).expect("a process");
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:")).expect("a parent");
    Pid::from_raw(parent.trim().parse().expect("a number"))
}

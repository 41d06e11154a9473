//! Stops containers in the cases in which their daemon does not, or does so too harshly.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::Task;
use swarm_proto::v1::task_status::RuntimeStatus;
use swarm_takeover::{Options, Side};

use crate::api::until;
use crate::dialog::say;
use crate::{data, dockerd, membership, tasks};

/// A dockerd that ends kills its tasks after this time, whatever their grace periods are.
const DOCKERDS_GRACE: Duration = Duration::from_secs(10);
/// This long after dockerd has dropped its task records, it has sent the tasks their stop signals.
const SIGNALLED_AFTER: Duration = Duration::from_secs(6);
const ORPHANS_GRACE: Duration = Duration::from_secs(30);
const ID_CHARS: usize = 64;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Runs `stop`, and suspends dockerd before it would kill a task that has a longer grace period.
pub(crate) fn with_grace_periods<R: Send>(options: &Options, stop: impl FnOnce() -> R + Send) -> R {
    let read = || tasks::read(&membership::directory(options, Side::Dockerd), Side::Dockerd);
    let patient: Vec<(Pid, Duration)> =
        read().unwrap_or_default().iter().filter_map(long_grace).collect();
    let Some(daemon) = dockerd::process(&options.from).filter(|_| !patient.is_empty()) else {
        return stop();
    };
    std::thread::scope(|scope| {
        let stopping = scope.spawn(stop);
        let wait_while = |holds: &dyn Fn() -> bool| {
            while holds() && !stopping.is_finished() {
                sleep(CHECK_INTERVAL);
            }
        };
        // dockerd drops the records of its tasks as it begins to stop them, so the grace periods count from then.
        wait_while(&|| !read().is_ok_and(|tasks| tasks.is_empty()));
        let began = Instant::now();
        let is_needed = || {
            patient
                .iter()
                .any(|(task, grace)| began.elapsed() < *grace && kill(*task, None).is_ok())
        };
        wait_while(&|| began.elapsed() < SIGNALLED_AFTER);
        if !stopping.is_finished() && is_needed() && kill(daemon, Signal::SIGSTOP).is_ok() {
            say("Waiting for the tasks with long grace periods");
            wait_while(&is_needed);
            resume_dockerd(options);
        }
        stopping.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// A command that was killed may have left dockerd suspended.
pub(crate) fn resume_dockerd(options: &Options) {
    // The process may have ended just now.
    let _ = dockerd::process(&options.from).map(|daemon| kill(daemon, Signal::SIGCONT));
}

fn long_grace(task: &Task) -> Option<(Pid, Duration)> {
    let grace = to_duration(task.container()?.stop_grace_period.as_ref()?);
    let RuntimeStatus::Container(container) = task.status.as_ref()?.runtime_status.as_ref()?;
    (task.is_running() && container.pid > 1 && grace > DOCKERDS_GRACE)
        .then(|| (Pid::from_raw(container.pid), grace))
}

/// Ends the containers of a daemon of ours that does not start, and removes their links.
pub(crate) fn stop_orphans(options: &Options, exec_root: &Path) -> anyhow::Result<()> {
    let containers = || data::shims(options, exec_root).into_iter().flat_map(children);
    for signal in [Signal::SIGTERM, Signal::SIGKILL] {
        // A container may end by itself, and the caller checks that all are gone.
        containers().for_each(|container| _ = kill(container, signal));
        let _ =
            until("the end of the containers", ORPHANS_GRACE, || Ok(containers().next().is_none()));
    }
    // The shims record the exit codes, and then the kernel removes the links of the namespaces.
    sleep(Duration::from_secs(1));
    data::shims(options, exec_root).into_iter().for_each(|shim| _ = kill(shim, Signal::SIGKILL));
    for namespace in fs::read_dir(exec_root.join("netns")).into_iter().flatten().flatten() {
        swarm_network::netns::remove(namespace.path())?;
    }
    sleep(Duration::from_secs(1));
    Ok(())
}

/// Ends the shims that containerd has kept for the dead containers of a stopped dockerd.
///
/// A dockerd that runs out of time as it stops may leave a task in containerd. The container then never starts again,
/// since its task "already exists". containerd removes the task of a shim that has died.
pub(crate) fn end_stale_shims(data_root: &Path) {
    let containers = data_root.join("containers");
    let is_container =
        |id: &str| id.len() == ID_CHARS && !id.contains('/') && containers.join(id).is_dir();
    let shims = data::processes("containerd-shim", is_container);
    for shim in shims.into_iter().filter(|shim| children(*shim).is_empty()) {
        // The shim may have ended just now.
        let _ = kill(shim, Signal::SIGKILL);
    }
}

fn children(parent: Pid) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
    let listed: String =
        threads.flat_map(|thread| fs::read_to_string(thread.path().join("children"))).collect();
    listed.split_whitespace().flat_map(str::parse).map(Pid::from_raw).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn only_the_shims_of_this_engines_dead_containers_are_killed() {
        let root = tempfile::tempdir().expect("a directory");
        let program = root.path().join("containerd-shim-runc-v2");
        std::os::unix::fs::symlink("/bin/sh", &program).expect("a link");
        let [dead, running, foreign] = ["a", "b", "c"].map(|digit| digit.repeat(ID_CHARS));
        for id in [&dead, &running] {
            fs::create_dir_all(root.path().join("containers").join(id)).expect("a directory");
        }
        let (alone, with_child) = ("echo; read line", "sh -c 'echo; read line'; true");
        let shims = [(dead, alone), (running, with_child), (foreign, alone)].map(|(id, script)| {
            let mut command = Command::new(&program);
            command.args(["-c", script, &id]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut shim = command.spawn().expect("a shell");
            shim.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("the start");
            shim
        });

        end_stale_shims(root.path());

        // Waiting closes the input, which ends the survivors.
        let signals = shims.map(|mut shim| shim.wait().expect("a status").signal());
        assert_eq!(signals, [Some(Signal::SIGKILL as i32), None, None]);
    }
}

//! A manager whose machine was suspended, and which does not notice that time has passed.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_testkit::{Cluster, Daemon, Engine, wait_until};

use crate::operations::managers::leader;
use swarm_e2e::{IMAGE, PATIENCE, can_run, services};

fn signal(daemon: &Daemon, signal: Signal) {
    let pid = Pid::from_raw(i32::try_from(daemon.pid()).expect("a process ID"));
    kill(pid, signal).expect("signal the daemon");
}

#[test]
fn a_paused_leader_does_not_answer_with_stale_state() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm_of(3, 0);
    let paused = leader(&cluster, 0);
    let other = &cluster[(paused + 1) % 3];
    signal(&cluster[paused], Signal::SIGSTOP);
    let create = ["service", "create", "--detach", "--replicas", "0", "--name", "new", IMAGE];
    wait_until(PATIENCE, "a new leader", || other.docker(&create).success().then_some(()));
    // The request already waits in the socket when the manager resumes.
    let listed = std::thread::scope(|scope| {
        let request = scope.spawn(|| services(&cluster[paused]));
        std::thread::sleep(std::time::Duration::from_millis(500));
        signal(&cluster[paused], Signal::SIGCONT);
        request.join().expect("an answer")
    });
    assert_eq!(listed, ["new"]);
}

//! Finds and kills the processes of a host: those in its mount namespace and their descendants.
//!
//! Daemons and shims share the host's mount namespace with the process that holds it; containers have their own and are
//! children of a shim. Their cgroups are removed too, since a killed daemon can't do that any more.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::Cgroup;

const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Kills all processes in the holder's mount namespace and their descendants, except the holder.
pub(crate) fn kill_all_of(holder: u32) {
    let Some(namespace_id) = namespace(holder, "mnt") else { return };
    // All processes stop before the first one dies. Otherwise one could react to another's death, or fork a child that
    // is nobody's descendant a moment later.
    let mut stopped = BTreeSet::new();
    loop {
        let found = processes_of_host(holder, &namespace_id);
        let running: Vec<u32> = found.difference(&stopped).copied().collect();
        if running.is_empty() {
            break;
        }
        signal_all(&running, Signal::SIGSTOP);
        stopped.extend(running);
    }
    let containers: BTreeSet<Cgroup> =
        stopped.iter().filter_map(|it| container_cgroup(*it)).collect();
    let mut alive: Vec<u32> = stopped.into_iter().collect();
    signal_all(&alive, Signal::SIGKILL);
    containers.iter().for_each(Cgroup::destroy);
    let deadline = Instant::now() + KILL_TIMEOUT;
    while !alive.is_empty() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5));
        alive = processes_of_host(holder, &namespace_id).into_iter().collect();
        signal_all(&alive, Signal::SIGKILL);
    }
}

fn signal_all(processes: &[u32], signal: Signal) {
    for process in processes {
        let _ = kill(pid(*process), signal);
    }
}

/// Returns the host's processes that are still alive, including those that are about to enter it.
fn processes_of_host(holder: u32, namespace_id: &Path) -> BTreeSet<u32> {
    let parents = parents();
    let mut found: BTreeSet<u32> = parents
        .keys()
        .copied()
        .filter(|process| {
            namespace(*process, "mnt").as_deref() == Some(namespace_id)
                || is_entering(*process, holder)
        })
        .collect();
    loop {
        let children: Vec<u32> = parents
            .iter()
            .filter(|(child, parent)| found.contains(parent) && !found.contains(child))
            .map(|(child, _)| *child)
            .collect();
        if children.is_empty() {
            break;
        }
        found.extend(children);
    }
    found.remove(&holder);
    found
}

/// Whether a process is an `nsenter` that has not entered the holder's namespaces yet.
fn is_entering(process: u32, holder: u32) -> bool {
    let Ok(line) = fs::read(format!("/proc/{process}/cmdline")) else { return false };
    let mut words = line.split(|byte| *byte == 0);
    words.next() == Some(b"nsenter")
        && words.any(|word| word == b"--target")
        && words.next() == Some(holder.to_string().as_bytes())
}

/// The parent of each process that is not a zombie.
fn parents() -> BTreeMap<u32, u32> {
    let Ok(entries) = fs::read_dir("/proc") else { return BTreeMap::new() };
    entries
        .flatten()
        .filter_map(|entry| {
            let process = entry.file_name().to_str()?.parse().ok()?;
            let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
            // The name in parentheses may contain any character; the fields after it can't contain parentheses.
            let mut fields = stat.rsplit_once(") ")?.1.split(' ');
            let state = fields.next()?;
            let parent = fields.next()?.parse().ok()?;
            (state != "Z").then_some((process, parent))
        })
        .collect()
}

fn namespace(process: u32, kind: &str) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{process}/ns/{kind}")).ok()
}

/// Returns the cgroup of the container that a process is in, unless the tests themselves run in that container.
fn container_cgroup(process: u32) -> Option<Cgroup> {
    let own = fs::read_to_string("/proc/self/cgroup").ok()?;
    let text = fs::read_to_string(format!("/proc/{process}/cgroup")).ok()?;
    let mut paths = text.lines().filter_map(|line| line.splitn(3, ':').nth(2));
    let is_id = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    paths
        .find(|path| path.rsplit('/').next().is_some_and(is_id) && !own.contains(path))
        .map(Cgroup::new)
}

fn pid(process: u32) -> Pid {
    Pid::from_raw(i32::try_from(process).expect("the kernel's process IDs fit"))
}

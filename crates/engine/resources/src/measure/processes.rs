//! The figures of single processes, as proc_pid_stat(5) and its neighbours describe them. None of these files waits for
//! the lock on a process's memory, which it may hold while a file server is away.

use std::collections::HashMap;
use std::fs;
use std::time::Duration;

use super::machine::ticks;
use super::{Gauge, field, text, word};

/// The workers of a server are alike, so the oldest and the youngest few are enough.
const EXAMINED_MAX: usize = 16;
/// No program works with a lower limit.
const FEW_FILES: u64 = 12;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    pub(crate) parent: i32,
    pub(crate) name: String,
    pub(crate) is_zombie: bool,
    pub(crate) processor_time: Duration,
    pub(crate) threads: u64,
}

/// Those of the process that is nearest to its limit.
#[derive(Debug, Clone, Default)]
pub(crate) struct OpenFiles {
    pub(crate) gauge: Gauge,
    pub(crate) program: String,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Zombies {
    pub(crate) count: u64,
    /// The program that has the most.
    pub(crate) parent: String,
}

impl Process {
    pub(crate) fn all() -> Vec<Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|it| Self::read(it.file_name().to_str()?.parse().ok()?)).collect()
    }

    fn read(pid: i32) -> Option<Self> {
        Self::parse(pid, &text(format!("/proc/{pid}/stat")))
    }

    /// The name may have parentheses itself.
    fn parse(pid: i32, stat: &str) -> Option<Self> {
        let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
        Some(Self {
            pid,
            parent: word(rest, 1).try_into().ok()?,
            name: name.to_owned(),
            is_zombie: rest.starts_with('Z'),
            processor_time: ticks(word(rest, 11) + word(rest, 12)),
            threads: word(rest, 17),
        })
    }
}

/// Its memory that no file backs.
pub(crate) fn private_bytes(pid: i32) -> u64 {
    field(&text(format!("/proc/{pid}/status")), "RssAnon:") << 10
}

/// With those of the children that it has collected.
pub(crate) fn disk_bytes(pid: i32) -> u64 {
    let io = text(format!("/proc/{pid}/io"));
    field(&io, "read_bytes:") + field(&io, "write_bytes:")
}

/// Since Linux 6.2, the size of the directory is the number of its entries.
pub(crate) fn file_count(pid: i32) -> u64 {
    let directory = format!("/proc/{pid}/fd");
    match fs::metadata(&directory).map(|it| it.len()) {
        Ok(0) => fs::read_dir(directory).map_or(0, |entries| entries.count() as u64),
        size => size.unwrap_or(0),
    }
}

pub(crate) fn open_files(pids: &[i32]) -> OpenFiles {
    let (oldest, others) = pids.split_at(pids.len().min(EXAMINED_MAX));
    let examined = oldest.iter().chain(others.iter().rev().take(EXAMINED_MAX));
    let counts = examined.map(|pid| (*pid, file_count(*pid)));
    let gauges = counts.filter(|(_, used)| *used >= FEW_FILES).map(|(pid, used)| {
        (pid, Gauge { used, limit: field(&text(format!("/proc/{pid}/limits")), "Max open files") })
    });
    let nearest = gauges.max_by_key(|(_, gauge)| gauge.percent());
    nearest.map_or_else(OpenFiles::default, |(pid, gauge)| OpenFiles { gauge, program: name(pid) })
}

/// The children of these processes that have ended. A cgroup counts them, but does not list them.
pub(crate) fn zombies(parents: &[i32]) -> Zombies {
    let mut counts: HashMap<i32, u64> = parents.iter().map(|pid| (*pid, 0)).collect();
    for zombie in Process::all().into_iter().filter(|it| it.is_zombie) {
        counts.entry(zombie.parent).and_modify(|count| *count += 1);
    }
    let most = counts.iter().max_by_key(|(_, count)| **count);
    Zombies { count: counts.values().sum(), parent: most.map_or_default(|it| name(*it.0)) }
}

/// For how long some threads have waited for a processor, as the kernel's `scheduler/sched-stats.rst` describes it.
pub(crate) fn waiting_time(threads: &[i32]) -> Duration {
    let of_thread = |id| Duration::from_nanos(word(&text(format!("/proc/{id}/schedstat")), 1));
    threads.iter().take(4 * EXAMINED_MAX).map(of_thread).sum()
}

fn name(pid: i32) -> String {
    Process::read(pid).map_or_default(|process| process.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_can_not_shift_the_fields() {
        let stat = "7 (a) R (b) Z 5 7 7 0 -1 4194560 90 0 0 0 30 12 8 8 20 0 3 0 100 0 0";
        let process = Process {
            pid: 7,
            parent: 5,
            name: "a) R (b".to_owned(),
            is_zombie: true,
            processor_time: Duration::from_millis(420),
            threads: 3,
        };
        assert_eq!(Process::parse(7, stat), Some(process));
    }

    #[test]
    fn this_process_has_files_and_a_limit() -> std::io::Result<()> {
        let files: Vec<_> = (0..20).map(|_| fs::File::open("/")).collect::<Result<_, _>>()?;
        let Gauge { used, limit } = open_files(&[nix::unistd::getpid().as_raw()]).gauge;
        assert!(used >= files.len() as u64 && limit >= used, "{used} of {limit}");
        Ok(())
    }
}

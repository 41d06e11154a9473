//! Measures the processor time of this process, of its DNS server and of the kernel's threads, in nanosecond steps.

use std::time::{Duration, Instant};

use anyhow::Result;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::process::Process;

/// The kernel frees what a change has replaced after a grace period of a few ticks.
const AFTERMATH: Duration = Duration::from_millis(50);
/// The parent of all kernel threads.
const KTHREADD: Process = Process(2);

/// What some work took, in milliseconds. The time of a process includes its system calls.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Cost {
    /// This process, and the commands that it ran.
    pub(super) daemon: f64,
    pub(super) dns: f64,
    /// All kernel threads of the machine, whoever caused their work.
    pub(super) kernel: f64,
    pub(super) elapsed: f64,
}

/// Runs some work, and waits for what the kernel does afterwards.
pub(super) async fn cost(dns: Pid, work: impl Future<Output = Result<()>>) -> Result<Cost> {
    let threads = KTHREADD.children()?;
    let kernel: Vec<_> = threads.iter().map(|thread| run_time(*thread)).collect();
    let before = processes(dns)?;
    let start = Instant::now();
    work.await?;
    let elapsed = milliseconds(start.elapsed());
    tokio::time::sleep(AFTERMATH).await;
    let after = processes(dns)?;
    let kernel = threads.iter().zip(kernel).filter_map(|(one, old)| Some(run_time(*one)? - old?));
    Ok(Cost {
        daemon: after[0] - before[0],
        dns: after[1] - before[1],
        kernel: kernel.sum(),
        elapsed,
    })
}

fn processes(dns: Pid) -> Result<[f64; 2]> {
    let read = |clock: ClockId| clock.now().map(|time| milliseconds(time.into()));
    let commands = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let commands = (commands.user_time() + commands.system_time()).num_microseconds() as f64 / 1e3;
    Ok([read(ClockId::CLOCK_PROCESS_CPUTIME_ID)? + commands, read(clock_getcpuclockid(dns)?)?])
}

/// None if the thread has ended.
fn run_time(thread: Process) -> Option<f64> {
    let text = std::fs::read_to_string(format!("/proc/{}/schedstat", thread.0)).ok()?;
    Some(milliseconds(Duration::from_nanos(text.split(' ').next()?.parse().ok()?)))
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

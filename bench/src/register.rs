//! The load that standalone Swarm puts on its store: a thousand agents register in a real etcd with their default
//! settings, and one manager reads from it.
//!
//! Each agent is a separate process. All of them are on one host, and the store is on another. Agents repeat their
//! registration once a minute, so the store is watched for two minutes.

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use swarm_testkit::{Etcd, Host, KeyStore as _, Lab, swarm_binary};

use crate::api::Client;
use crate::interrupt::{check, wait};
use crate::measure::{Goal, Samples};
use crate::pool::healthy;
use crate::process::Process;
use crate::simulated::{self, Engines};

/// The name of these measurements.
pub(crate) const NAME: &str = "standalone-store";

const AGENTS: usize = 1_000;
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(100);
/// Long enough for two rounds of registrations.
const WATCHED: Duration = Duration::from_secs(120);

/// Runs all measurements.
pub(crate) fn measure() -> Result<Vec<Samples>> {
    let lab = Lab::new();
    let etcd = Etcd::start(vec![lab.host("store")]);
    let host = lab.host("agents");
    let _engines = Engines::start(&host, AGENTS, 1)?;
    let start = Instant::now();
    let _processes = Processes::start(&host, &etcd.url())?;
    let socket = host.directory().join("docker.sock");
    wait("the manager's socket", TIMEOUT, POLL, || Ok(Client::open(&socket).ok().map(drop)))?;
    let mut client = Client::open(&socket)?;
    wait("engines to be healthy", TIMEOUT, POLL, || {
        Ok((healthy(&client.get("/info")?) == AGENTS).then_some(()))
    })?;
    let known = start.elapsed().as_secs_f64();
    let mut samples = vec![Samples::new(
        "standalone: 1,000 agents started until a manager knows all their engines",
        Goal::Seconds(60.0),
        vec![known],
    )];
    samples.extend(watch(&etcd)?);
    Ok(samples)
}

/// Measures the store's work while nothing changes.
fn watch(etcd: &Etcd) -> Result<Vec<Samples>> {
    let pid = etcd.process_ids().first().copied().context("no etcd")?;
    let process = Process(pid.into());
    let start = Instant::now();
    let before = Load::of(etcd, process)?;
    while start.elapsed() < WATCHED {
        check()?;
        std::thread::sleep(POLL);
    }
    let seconds = start.elapsed().as_secs_f64();
    let after = Load::of(etcd, process)?;
    let rate = |of: fn(&Load) -> f64| vec![(of(&after) - of(&before)) / seconds];
    Ok(vec![
        Samples::new(
            "standalone: messages to the store a second, 1,000 agents and a manager",
            Goal::PerSecondMax(50.0),
            rate(|load| load.messages),
        ),
        Samples::new(
            "standalone: writes of the store a second meanwhile",
            Goal::PerSecondMax(20.0),
            rate(|load| load.writes),
        ),
        Samples::new(
            "standalone: the store's processor time for each second meanwhile",
            Goal::Seconds(0.1),
            rate(|load| load.processor_seconds),
        ),
    ])
}

/// The store's own counters.
struct Load {
    messages: f64,
    writes: f64,
    processor_seconds: f64,
}

impl Load {
    fn of(etcd: &Etcd, process: Process) -> Result<Self> {
        let metrics = etcd.metrics();
        Ok(Self {
            messages: total(&metrics, "grpc_server_msg_received_total"),
            writes: total(&metrics, "etcd_server_proposals_committed_total"),
            processor_seconds: process.processor_seconds()?,
        })
    }
}

/// Returns the sum of a counter over all its labels.
fn total(metrics: &str, name: &str) -> f64 {
    let parse_value = |line: &str| {
        let rest = line.strip_prefix(name)?;
        let value = rest.starts_with(['{', ' ']).then(|| rest.rsplit(' ').next())??;
        value.parse::<f64>().ok()
    };
    metrics.lines().filter_map(parse_value).sum()
}

/// The agents and the manager; they are killed when this is dropped.
struct Processes(Vec<Child>);

impl Processes {
    fn start(host: &Host, store: &str) -> Result<Self> {
        let mut all = Self(Vec::new());
        let socket = format!("unix://{}", host.directory().join("docker.sock").display());
        all.run(host, &["manage", "-H", &socket, store])?;
        for number in 0..AGENTS {
            check()?;
            let address = simulated::address(number).to_string();
            all.run(host, &["join", "--advertise", &address, store])?;
        }
        Ok(all)
    }

    fn run(&mut self, host: &Host, words: &[&str]) -> Result<()> {
        let mut command = host.command(swarm_binary());
        command.args(["--log-level", "error"]).args(words);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.0.push(command.spawn().context("start swarm")?);
        Ok(())
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.kill();
        }
        for child in &mut self.0 {
            let _ = child.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::total;

    #[test]
    fn sums_counters_over_their_labels() {
        let metrics = "# HELP a_total Things\na_total{of=\"x y\"} 2\na_total{of=\"z\"} 3.5e+01\na_total_b 7\nb 1\n";
        for (name, expect) in [("a_total", 37.0), ("b", 1.0), ("c", 0.0)] {
            assert!((total(metrics, name) - expect).abs() < f64::EPSILON, "{name}");
        }
    }
}

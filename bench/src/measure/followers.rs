//! Many simulated nodes follow one overlay network and the ingress network while all their tasks are replaced: the
//! managers' memory, and how far a follower falls behind.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};

use super::nodes::wait_for_nodes;
use super::{Goal, Samples};
use crate::api::Client;
use crate::follower::Arrivals;
use crate::interrupt::wait;
use crate::rounding::{count, number};
use crate::service::{Service, spec};
use crate::side::Side;
use crate::simulated_nodes::SimulatedNodes;

const NODES: usize = 1_000;
/// Sets another number of nodes. The number of tasks follows it.
const NODES_VARIABLE: &str = "BENCH_FOLLOWERS";
const TASKS_PER_NODE: usize = 10;
const TASKS_PER_SERVICE: usize = 100;
/// Every tenth service publishes a port.
const SERVICES_PER_PORT: usize = 10;
const NETWORK: &str = "all";
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(500);
/// The pause between two probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// How long the followers have for the last probe.
const LAST_PROBE_MAX: Duration = Duration::from_secs(5);

pub(super) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let nodes = std::env::var(NODES_VARIABLE).map_or(Ok(NODES), |text| text.parse());
    let nodes = nodes.with_context(|| format!("{NODES_VARIABLE} must be a number"))?;
    let mut manager = side.manager()?;
    let simulated_nodes = SimulatedNodes::start(side.managers(), nodes)?;
    wait_for_nodes(side, &mut manager, nodes)?;
    let subnet = json!({ "Config": [{ "Subnet": "10.8.0.0/16" }] });
    let network = json!({ "Name": NETWORK, "Driver": "overlay", "IPAM": subnet });
    manager.post("/networks/create", &network)?;
    let probe = Service::create(&mut manager, &probe_spec(&side.image, 0))?;
    let services: Vec<Service> = (0..(nodes * TASKS_PER_NODE).div_ceil(TASKS_PER_SERVICE))
        .map(|number| Service::create(&mut manager, &service_spec(&side.image, number, 0)))
        .collect::<Result<_>>()?;
    wait_for_tasks(&mut manager, |_| true)?;

    let mut prober = side.manager()?;
    let is_over = AtomicBool::new(false);
    let image = &side.image;
    let (elapsed, probes) = std::thread::scope(|scope| {
        let probes = scope.spawn(|| send_probes(&mut prober, &probe, image, &is_over));
        let elapsed = redeploy(&mut manager, &services, image);
        is_over.store(true, Ordering::Relaxed);
        (elapsed, probes.join().map_err(|_| anyhow!("the probes panicked")))
    });
    let elapsed = elapsed?;
    let probes = probes??;
    std::thread::sleep(LAST_PROBE_MAX);
    let mut peaks = Vec::new();
    for index in 0..side.len() {
        peaks.push(side.processes(index)?.iter().map(|it| it.peak_mb()).sum::<Result<f64>>()?);
    }
    let lags = simulated_nodes
        .finish()?
        .iter()
        .map(|it| largest_lag(it, &probes))
        .collect::<Result<Vec<_>>>()?;

    let largest = |values: &[f64]| vec![values.iter().copied().fold(0.0, f64::max)];
    let figure = "redeploy: largest peak of a manager, resident";
    let mut memory = Samples::new(figure, Goal::Megabytes(300.0), largest(&peaks));
    let peaks: Vec<_> = peaks.iter().copied().map(number).collect();
    memory.note = Some(format!("the managers had {} MB", peaks.join(", ")));
    let figure = "redeploy: largest lag of a simulated node";
    let mut lag = Samples::new(figure, Goal::Seconds(1.0), largest(&lags));
    let tasks = services.len() * TASKS_PER_SERVICE;
    let [tasks, nodes] = [tasks, lags.len()].map(|it| count(it as f64));
    let note = format!("{tasks} tasks on {nodes} nodes took {} s", number(elapsed.as_secs_f64()));
    lag.note = Some(note);
    Ok(vec![memory, lag])
}

/// Replaces all tasks at once. Returns how long it takes.
fn redeploy(manager: &mut Client, services: &[Service], image: &str) -> Result<Duration> {
    let start = Instant::now();
    for (number, service) in services.iter().enumerate() {
        service.update(manager, &service_spec(image, number, 1))?;
    }
    wait_for_tasks(manager, |service| service["UpdateStatus"]["State"] == "completed")?;
    Ok(start.elapsed())
}

/// Waits until all tasks run, and all services with tasks meet the condition.
fn wait_for_tasks(manager: &mut Client, condition: impl Fn(&Value) -> bool) -> Result<()> {
    wait("the tasks to run", TIMEOUT, POLL, || {
        let services = manager.get("/services?status=true")?;
        let is_done = |service: &Value| {
            let status = &service["ServiceStatus"];
            status["DesiredTasks"] == 0
                || (status["RunningTasks"] == status["DesiredTasks"] && condition(service))
        };
        Ok(services.as_array().context("no list of services")?.iter().all(is_done).then_some(()))
    })
}

/// Keeps changing a published port, which every follower must learn. Returns the version and time of each change.
fn send_probes(
    manager: &mut Client,
    probe: &Service,
    image: &str,
    is_over: &AtomicBool,
) -> Result<Arrivals> {
    let mut probes = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        probe.update(manager, &probe_spec(image, probes.len() + 1))?;
        let committed = SystemTime::now();
        probes.push((probe.version(manager)?, committed));
        std::thread::sleep(PROBE_INTERVAL);
    }
    Ok(probes)
}

/// The longest time from a probe to the first frame that includes it. A frame's sequence is the store's version.
fn largest_lag(arrivals: &Arrivals, probes: &Arrivals) -> Result<f64> {
    probes.iter().try_fold(0.0, |largest: f64, (version, committed)| {
        let arrival = arrivals.iter().find(|(sequence, _)| sequence >= version);
        let (_, at) = arrival.with_context(|| format!("a follower never got version {version}"))?;
        Ok(largest.max(at.duration_since(*committed).unwrap_or_default().as_secs_f64()))
    })
}

fn service_spec(image: &str, number: usize, revision: u64) -> Value {
    let mut spec = spec(&format!("service{number}"), image, TASKS_PER_SERVICE as u64);
    let task = &mut spec["TaskTemplate"];
    task["Placement"] = json!({ "Constraints": ["node.role == worker"] });
    task["Networks"] = json!([{ "Target": NETWORK }]);
    task["ForceUpdate"] = revision.into();
    spec["UpdateConfig"] = json!({ "Parallelism": 0, "Monitor": 1_000_000 });
    if number.is_multiple_of(SERVICES_PER_PORT) {
        spec["EndpointSpec"] = json!({ "Ports": [{ "TargetPort": 80 }] });
    }
    spec
}

fn probe_spec(image: &str, revision: usize) -> Value {
    let mut spec = spec("probe", image, 0);
    let port = json!({ "TargetPort": 1 + revision, "PublishedPort": 8080 });
    spec["EndpointSpec"] = json!({ "Ports": [port] });
    spec
}

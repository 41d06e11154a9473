//! Many simulated nodes: the time until their tasks run, the time to list them, and a manager's memory.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::{Goal, Samples};
use crate::api::Client;
use crate::interrupt::{check, wait};
use crate::rounding;
use crate::service::{Service, spec};
use crate::side::Side;
use crate::simulated_nodes::SimulatedNodes;

pub(super) const NODES: usize = 1_000;
const TASKS: u64 = 30_000;
/// The tasks belong to this many services. Each has its own overlay network.
const SERVICES: u64 = 100;
const MANY_NODES: usize = 5_000;
/// How long the nodes are watched.
const WATCHED: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_secs(1);
/// The interval for counting running tasks, when the time is measured.
const FAST_POLL: Duration = Duration::from_millis(250);
/// After this time, temporary memory has been freed.
pub(super) const REST: Duration = Duration::from_secs(15);
/// The number of requests per list.
const LISTS: usize = 10;

/// Measures the memory of a single manager with simulated nodes, each of which runs its part of the services.
pub(super) fn memory(side: &mut Side) -> Result<Vec<Samples>> {
    let mut manager = side.manager()?;
    let _simulated_nodes = start_nodes(side, &mut manager, NODES)?;
    start_tasks(side, &mut manager)?;
    std::thread::sleep(REST);
    check()?;
    let mut total = 0.0;
    for process in side.processes(0)? {
        total += process.resident_mb()?;
    }
    let figure = "manager with 1,000 nodes and 30,000 tasks, resident";
    Ok(vec![Samples::new(figure, Goal::Megabytes(300.0), vec![total])])
}

/// With three managers, measures the time from the request until all tasks run, and the time to list them.
pub(super) fn deploy(side: &mut Side) -> Result<Vec<Samples>> {
    let mut manager = side.manager()?;
    let simulated_nodes = start_nodes(side, &mut manager, NODES)?;
    let managers_before = managers_seconds(side)?;
    let nodes_before = simulated_nodes.processor_seconds()?;
    let elapsed = start_tasks(side, &mut manager)?.as_secs_f64();
    let note = format!(
        "processor time {} s in the managers, {} s in the nodes",
        rounding::number(managers_seconds(side)? - managers_before),
        rounding::number(simulated_nodes.processor_seconds()? - nodes_before),
    );
    let mut samples = vec![
        Samples::new(
            "30,000 tasks on 1,000 nodes, create to all running",
            Goal::Seconds(10.0),
            vec![elapsed],
        )
        .with_note(Some(note)),
        Samples::new(
            "tasks placed and reported running per second meanwhile",
            Goal::PerSecond(4000.0),
            vec![TASKS as f64 / elapsed],
        ),
    ];
    samples.extend(lists(
        &mut manager,
        "service ls with 1,000 nodes and 30,000 tasks",
        "node ls with 1,000 nodes and 30,000 tasks",
    )?);
    Ok(samples)
}

/// The processor time that the managers have used so far.
fn managers_seconds(side: &Side) -> Result<f64> {
    (0..side.managers().len()).map(|index| side.processes(index)?[0].processor_seconds()).sum()
}

/// With three managers, checks that a very large number of nodes stay ready, and measures the time to list them.
pub(super) fn heartbeats(side: &mut Side) -> Result<Vec<Samples>> {
    let mut manager = side.manager()?;
    let _simulated_nodes = start_nodes(side, &mut manager, MANY_NODES)?;
    start_tasks(side, &mut manager)?;
    let mut samples = lists(
        &mut manager,
        "service ls with 5,000 nodes and 30,000 tasks",
        "node ls with 5,000 nodes and 30,000 tasks",
    )?;
    let start = Instant::now();
    let mut ready_min = usize::MAX;
    while start.elapsed() < WATCHED {
        check()?;
        ready_min = ready_min.min(count_ready(&mut manager)?.saturating_sub(side.len()));
        std::thread::sleep(POLL);
    }
    let figure = "simulated nodes that are ready all the time, for a minute";
    samples.push(Samples::new(figure, Goal::AtLeast(5000.0), vec![ready_min as f64]));
    Ok(samples)
}

/// Measures how long `docker service ls` and `docker node ls` wait for the answer, without reading and printing it.
fn lists(
    manager: &mut Client,
    services: &'static str,
    nodes: &'static str,
) -> Result<Vec<Samples>> {
    let mut samples = Vec::new();
    for (figure, path) in [(services, "/services?status=true"), (nodes, "/nodes")] {
        let mut values = Vec::new();
        for _ in 0..LISTS {
            let start = Instant::now();
            manager.read(path)?;
            values.push(start.elapsed().as_secs_f64());
        }
        samples.push(Samples::new(figure, Goal::Seconds(0.1), values));
    }
    Ok(samples)
}

fn count_running(manager: &mut Client) -> Result<u64> {
    let services = manager.get("/services?status=true")?;
    let services = services.as_array().context("no list of services")?.iter();
    Ok(services.filter_map(|service| service["ServiceStatus"]["RunningTasks"].as_u64()).sum())
}

fn count_ready(manager: &mut Client) -> Result<usize> {
    let nodes = manager.get("/nodes")?;
    let nodes = nodes.as_array().context("no list of nodes")?;
    Ok(nodes.iter().filter(|node| node["Status"]["State"] == "ready").count())
}

/// Starts `count` simulated nodes and waits until they are ready.
pub(super) fn start_nodes(
    side: &mut Side,
    manager: &mut Client,
    count: usize,
) -> Result<SimulatedNodes> {
    let simulated_nodes = SimulatedNodes::start(side.managers(), count)?;
    wait_for_nodes(side, manager, count)?;
    Ok(simulated_nodes)
}

/// Waits until `count` simulated nodes are ready.
pub(super) fn wait_for_nodes(side: &Side, manager: &mut Client, count: usize) -> Result<()> {
    let own = side.len();
    wait("the nodes to be ready", TIMEOUT, POLL, || {
        // There may be no answer for a while, if there is no leader.
        let Ok(ready) = count_ready(manager) else { return Ok(None) };
        crate::table::progress(&format!("{ready} of {} nodes are ready", count + own));
        Ok((ready == count + own).then_some(()))
    })
}

/// Creates the network of a service, and returns the service's specification. The first one has an ingress port.
fn prepare_service(manager: &mut Client, image: &str, number: u64) -> Result<Value> {
    let name = format!("many{number}");
    let subnet = json!({ "Config": [{ "Subnet": format!("10.{}.0.0/22", 100 + number) }] });
    manager
        .post("/networks/create", &json!({ "Name": name, "Driver": "overlay", "IPAM": subnet }))?;
    let mut spec = spec(&name, image, TASKS / SERVICES);
    // Tasks on the machines of the benchmark itself must not be counted.
    spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role == worker"] });
    spec["TaskTemplate"]["Networks"] = json!([{ "Target": name }]);
    if number == 0 {
        spec["EndpointSpec"] = json!({ "Ports": [{ "TargetPort": 80 }] });
    }
    Ok(spec)
}

/// Creates the services on the simulated nodes, and returns how long it takes until all their tasks run.
pub(super) fn start_tasks(side: &mut Side, manager: &mut Client) -> Result<Duration> {
    let specs = (0..SERVICES).map(|number| prepare_service(manager, &side.image, number));
    let specs: Vec<Value> = specs.collect::<Result<_>>()?;
    let start = Instant::now();
    for spec in &specs {
        Service::create(manager, spec)?;
    }
    let mut reported = Instant::now();
    wait("the tasks to run", TIMEOUT, FAST_POLL, || {
        let Ok(running) = count_running(manager) else { return Ok(None) };
        if reported.elapsed() >= POLL {
            reported = Instant::now();
            crate::table::progress(&format!("{running} of {TASKS} tasks run"));
        }
        Ok((running == TASKS).then(|| start.elapsed()))
    })
}

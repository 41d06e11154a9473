//! Images on their way to the nodes of a swarm: from another node, from one registry, and after a rebuild.

use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use swarm_testkit::{Engine, Host, Lab, start_registry, write_large_runnable_image};

use super::images::{IMAGE_MEGABYTES, LAYERS, ROUNDS, setting, time_command};
use super::{Goal, Samples};
use crate::api::Client;
use crate::interrupt::wait;
use crate::rounding::number;
use crate::service::{Service, spec};
use crate::side::{Layout, REGISTRY, REGISTRY_PORT, Side};

/// The name of [`from_one_registry`], which makes its own swarm.
pub(crate) const FAN_OUT: &str = "image-fan-out";

const FAN_OUT_NODES: usize = 20;
/// The image is stored once for each node, all on one disk.
const FAN_OUT_MEGABYTES: usize = 128;
const REBUILD_ROUNDS: usize = 9;
const TOP_LAYER_BYTES: u64 = 1 << 20;
/// Generous, since all nodes unpack their layers on one machine.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Gets a large image from the manager to the worker: here with a task that needs it, in Docker with a push and a pull.
pub(super) fn between_nodes(side: &mut Side) -> Result<Vec<Samples>> {
    // No registry has an image of this domain, so our nodes don't ask one.
    let name =
        if side.is_stock() { format!("{REGISTRY}/large:1") } else { "localhost/large:1".into() };
    load_large(side.engine(0), &name, setting("BENCH_IMAGE_MB", IMAGE_MEGABYTES)?)?;
    let content = start_registry(side.engine(0).host(), REGISTRY_PORT, None);
    let mut values = Vec::new();
    for _ in 0..setting("BENCH_IMAGE_ROUNDS", ROUNDS)? {
        if side.is_stock() {
            let push = time_command(&mut side.engine(0).docker_command(&["push", &name]))?;
            let pull = time_command(&mut side.engine(1).docker_command(&["pull", &name]))?;
            values.push(push + pull);
            fs::remove_dir_all(&content)?;
        } else {
            values.push(run_on_workers(side, &name)?.as_secs_f64() * 1000.0);
        }
        remove_image(side.engine(1), &side.engine(0).inspect(&name, "{{.Id}}"))?;
    }
    Ok(vec![Samples::new(
        "a large image from one node to another",
        Goal::ShareOfDocker(0.5),
        values,
    )])
}

/// Starts a task on each of many nodes, with an image that only a registry has, and counts the bytes that are sent.
pub(crate) fn from_one_registry() -> Result<Vec<Samples>> {
    let workers = setting("BENCH_IMAGE_NODES", FAN_OUT_NODES)?;
    let side = Side::ours(Layout { managers: 1, workers, spares: 0 })?;
    let registry = start_spare_registry(side.lab());
    let name = format!("{}:{REGISTRY_PORT}/large:1", registry.address());
    let manager = side.engine(0);
    let unpacked = load_large(manager, &name, setting("BENCH_IMAGE_MB", FAN_OUT_MEGABYTES)?)?;
    let before_push = sent_bytes(manager.host())?;
    manager.docker(&["push", &name]).ok();
    let compressed = sent_bytes(manager.host())? - before_push;
    let pinned = manager.inspect(&name, "{{index .RepoDigests 0}}");
    manager.docker(&["rmi", &name]).ok();

    let nodes = || (0..side.len()).map(|node| sent_bytes(side.engine(node).host()));
    let before = nodes().collect::<Result<Vec<_>>>()?;
    let served_before = sent_bytes(&registry)?;
    let time = run_on_workers(&side, &pinned)?;
    let served = sent_bytes(&registry)? - served_before;
    let after = nodes().collect::<Result<Vec<_>>>()?;
    let most = after.iter().zip(before).map(|(after, before)| after - before).fold(0.0, f64::max);
    let seconds = number(time.as_secs_f64());
    let note = Some(format!("{workers} nodes, all running after {seconds} s"));
    let served = vec![served / compressed];
    Ok(vec![
        Samples {
            note,
            ..Samples::new(
                "many nodes need an image: copies that the registry serves",
                Goal::TimesAtMost(1.5),
                served,
            )
        },
        Samples::new(
            "the most copies that a node sends",
            Goal::TimesAtMost(4.0),
            vec![most / unpacked],
        ),
    ])
}

/// Rebuilds the top layer of a service's image on the manager, and updates all of its tasks at once, one on each node.
pub(super) fn rebuild(side: &mut Side) -> Result<Vec<Samples>> {
    const NAME: &str = "localhost/rebuilt:1";
    let engine = side.engine(0);
    let mut manager = side.manager()?;
    let context = engine.host().directory().join("context");
    fs::create_dir(&context)?;
    engine.docker(&["tag", &side.image, "base"]).ok();
    fs::write(context.join("Dockerfile"), "FROM base\nCOPY data /data\n")?;
    build(engine, NAME, &context)?;
    let create = "service create --detach --name rebuilt --mode global --update-parallelism 0";
    engine.docker_line(&format!("{create} --stop-signal KILL {NAME} sleep 1000000")).ok();
    let mut tasks = await_new_tasks(&mut manager, side.len(), &[])?;
    let mut values = Vec::new();
    let mut commands = Vec::new();
    for _ in 0..setting("BENCH_IMAGE_ROUNDS", REBUILD_ROUNDS)? {
        build(engine, NAME, &context)?;
        let start = Instant::now();
        engine.docker(&["service", "update", "--detach", "--image", NAME, "rebuilt"]).ok();
        commands.push(start.elapsed().as_secs_f64() * 1000.0);
        tasks = await_new_tasks(&mut manager, side.len(), &tasks)?;
        values.push(start.elapsed().as_secs_f64());
        let built = engine.inspect(NAME, "{{.Id}}");
        for node in (0..side.len()).map(|node| side.engine(node)) {
            let container = node.docker(&["ps", "--quiet"]).ok();
            ensure!(node.inspect(&container, "{{.Image}}") == built, "a node runs another image");
        }
    }
    Ok(vec![
        Samples::new("a rebuilt 1 MB layer runs on 3 nodes", Goal::Seconds(0.5), values),
        Samples::new("of that, `docker service update`", Goal::UnboundMilliseconds, commands),
    ])
}

/// Loads an image of this size, and returns the bytes of its archive.
fn load_large(engine: &dyn Engine, name: &str, megabytes: usize) -> Result<f64> {
    let archive = engine.host().directory().join("large.tar");
    write_large_runnable_image(&archive, name, LAYERS, (megabytes << 20) / LAYERS);
    engine.docker(&["load", "--input", archive.to_str().context("a plain path")?]).ok();
    let bytes = fs::metadata(&archive)?.len();
    fs::remove_file(archive)?;
    Ok(bytes as f64)
}

/// Starts a registry on a host of its own, which sends nothing else.
fn start_spare_registry(lab: &Lab) -> Host {
    let host = lab.host("registry");
    start_registry(&host, REGISTRY_PORT, None);
    host
}

/// Returns how long it takes until a new service runs on every worker. Removes the service.
fn run_on_workers(side: &Side, image: &str) -> Result<Duration> {
    let mut manager = side.manager()?;
    let workers = side.len() - 1;
    let mut spec = spec("large", image, workers as u64);
    spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role==worker"] });
    nix::unistd::sync();
    let start = Instant::now();
    let service = Service::create(&mut manager, &spec)?;
    await_new_tasks(&mut manager, workers, &[])?;
    let time = start.elapsed();
    service.remove(&mut manager)?;
    Ok(time)
}

/// Waits until `count` tasks run whose IDs are not among `old`, and returns their IDs.
fn await_new_tasks(manager: &mut Client, count: usize, old: &[Value]) -> Result<Vec<Value>> {
    let interval = Duration::from_millis(5 * count as u64);
    wait("the tasks with the image", TIMEOUT, interval, || {
        let tasks = manager.get("/tasks")?;
        let mut running = Vec::new();
        for task in tasks.as_array().context("no list of tasks")? {
            let status = &task["Status"];
            ensure!(status["State"] != "rejected", "a task was rejected: {}", status["Err"]);
            if status["State"] == "running" && !old.contains(&task["ID"]) {
                running.push(task["ID"].clone());
            }
        }
        Ok((running.len() == count).then_some(running))
    })
}

/// Removes an image as soon as no container has it.
fn remove_image(engine: &dyn Engine, id: &str) -> Result<()> {
    wait("the containers to be removed", TIMEOUT, Duration::from_millis(50), || {
        Ok(engine.docker(&["ps", "--all", "--quiet"]).ok().is_empty().then_some(()))
    })?;
    engine.docker(&["rmi", "--force", id]).ok();
    Ok(())
}

/// Builds an image whose top layer has new random data.
fn build(engine: &dyn Engine, name: &str, context: &Path) -> Result<()> {
    let mut random = fs::File::open("/dev/urandom")?.take(TOP_LAYER_BYTES);
    std::io::copy(&mut random, &mut fs::File::create(context.join("data"))?)?;
    engine.docker(&["build", "--tag", name, context.to_str().context("a plain path")?]).ok();
    Ok(())
}

/// The bytes that a host has sent into the lab's network.
pub(super) fn sent_bytes(host: &Host) -> Result<f64> {
    let counters = host.run("cat", &["/proc/net/dev"]).ok();
    let line = counters.lines().find_map(|line| line.trim().strip_prefix("eth0:"));
    // Eight counters of received packets come first.
    let sent = line.and_then(|line| line.split_whitespace().nth(8));
    Ok(sent.context("no counters of eth0")?.parse()?)
}

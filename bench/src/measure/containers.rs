//! The containers of a single engine, over the API: run and remove, exec, and the list and statistics of many.

use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{Goal, Samples};
use crate::api::Client;
use crate::interrupt;
use crate::side::Side;
use crate::usage::Usage;

pub(crate) const RUN: &str = "run and remove a container";
pub(crate) const EXEC: &str = "exec";
const ROUNDS: usize = 20;
/// Twenty rounds would be over in a moment, which one disturbance can fill.
const EXEC_ROUNDS: usize = 200;
/// A round takes Docker two seconds or more.
const STATS_ROUNDS: usize = 3;
const MANY: usize = 200;
/// Clients that start the many containers.
const STARTERS: usize = 4;
/// The least time between the two samples of a container's statistics.
const SAMPLE_GAP_NANOS: i128 = 100_000_000;

/// Creates, starts, awaits and removes a container of `true`, on the default bridge and without a network.
pub(super) fn run(side: &mut Side) -> Result<Vec<Samples>> {
    let mut client = side.manager()?;
    let mut measure = |figure, network: &str| -> Result<Samples> {
        let round = || {
            let id = start(&mut client, "", &side.image, network, &["true"])?;
            let exit = client.post_empty(&format!("/containers/{id}/wait"))?;
            client.delete(&format!("/containers/{id}"))?;
            Ok(exit)
        };
        let check = |exit: Value| {
            ensure!(exit["StatusCode"] == 0, "the container failed: {exit}");
            Ok(())
        };
        let mut usage = Usage::default();
        let values = usage.record(|| time(ROUNDS, round, check))?;
        Ok(Samples::new(figure, Goal::ShareOfDocker(0.07), values).with_usage(usage))
    };
    Ok(vec![
        measure(RUN, "bridge")?,
        measure("run and remove a container without a network", "none")?,
    ])
}

/// Creates an exec of `true`, reads its output to the end, and asks for its exit code.
pub(super) fn exec(side: &mut Side) -> Result<Vec<Samples>> {
    let mut client = side.manager()?;
    let container = start_idle(&mut client, "", &side.image, "none")?;
    let body = json!({ "Cmd": ["true"], "AttachStdout": true, "AttachStderr": true });
    let round = || {
        let exec = id(&client.post(&format!("/containers/{container}/exec"), &body)?)?;
        // The stream takes over its connection.
        side.manager()?.post(&format!("/exec/{exec}/start"), &json!({}))?;
        client.get(&format!("/exec/{exec}/json"))
    };
    let values = time(EXEC_ROUNDS, round, |exec| {
        ensure!(exec["ExitCode"] == 0 && exec["Running"] == false, "the exec failed: {exec}");
        Ok(())
    })?;
    client.delete(&format!("/containers/{container}?force=1"))?;
    Ok(vec![Samples::new(EXEC, Goal::ShareOfDocker(0.1), values)])
}

/// Lists many running containers.
pub(super) fn list(side: &mut Side) -> Result<Vec<Samples>> {
    fill(side)?;
    let mut client = side.manager()?;
    let round = || client.read("/containers/json");
    let values = time(ROUNDS, round, |answer| {
        let count = serde_json::from_slice::<Vec<Value>>(&answer)?.len();
        ensure!(count == MANY, "{count} containers are listed");
        Ok(())
    })?;
    Ok(vec![Samples::new("list 200 containers", Goal::ShareOfDocker(0.3), values)])
}

/// Asks for the statistics of many containers at once, as `docker stats --no-stream` does.
pub(super) fn stats(side: &mut Side) -> Result<Vec<Samples>> {
    let paths: Vec<String> =
        fill(side)?.iter().map(|id| format!("/containers/{id}/stats?stream=false")).collect();
    let socket = side.engine(0).socket();
    let round = || crate::api::read_all(&socket, &paths);
    let values = time(STATS_ROUNDS, round, |answers| {
        answers.iter().try_for_each(|answer| check_samples(&serde_json::from_slice(answer)?))
    })?;
    Ok(vec![Samples::new("stats of 200 containers", Goal::ShareOfDocker(0.3), values)])
}

/// Starts a container that sleeps, and returns its ID. The name may be empty.
pub(super) fn start_idle(
    client: &mut Client,
    name: &str,
    image: &str,
    network: &str,
) -> Result<String> {
    start(client, name, image, network, &["sleep", "3600"])
}

/// Starts a container, and returns its ID.
pub(super) fn start(
    client: &mut Client,
    name: &str,
    image: &str,
    network: &str,
    command: &[&str],
) -> Result<String> {
    let body = json!({ "Image": image, "Cmd": command, "HostConfig": { "NetworkMode": network } });
    let id = id(&client.post(&format!("/containers/create?name={name}"), &body)?)?;
    client.post_empty(&format!("/containers/{id}/start"))?;
    Ok(id)
}

/// Starts containers until [`MANY`] run, and returns their IDs. They stay for the next measurement. They use the host's
/// network, with which Docker starts them fastest.
fn fill(side: &Side) -> Result<Vec<String>> {
    let running = || -> Result<Vec<String>> {
        let list = side.manager()?.get("/containers/json")?;
        list.as_array().context("not a list")?.iter().map(id).collect()
    };
    let present = running()?.len();
    let start_share = |starter: usize| -> Result<()> {
        let mut client = side.manager()?;
        for _ in (present + starter..MANY).step_by(STARTERS) {
            interrupt::check()?;
            start_idle(&mut client, "", &side.image, "host")?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        let starters: Vec<_> = (0..STARTERS).map(|n| scope.spawn(move || start_share(n))).collect();
        starters.into_iter().try_for_each(|starter| starter.join().expect("a starter's result"))
    })?;
    running()
}

/// The milliseconds of each round, after one round to warm up. Checking its result does not count.
fn time<T>(
    rounds: usize,
    mut round: impl FnMut() -> Result<T>,
    check: impl Fn(T) -> Result<()>,
) -> Result<Vec<f64>> {
    check(round()?)?;
    let timed = |_| {
        interrupt::check()?;
        let start = Instant::now();
        let result = round()?;
        let milliseconds = start.elapsed().as_secs_f64() * 1000.0;
        check(result).map(|()| milliseconds)
    };
    (0..rounds).map(timed).collect()
}

/// Checks that statistics consist of two real samples that are far enough apart.
fn check_samples(stats: &Value) -> Result<()> {
    let sampled_at = |when: &str, cpu: &str| -> Result<i128> {
        let usage = stats[cpu]["cpu_usage"]["total_usage"].as_u64();
        ensure!(usage > Some(0), "{cpu} is empty: {stats}");
        let text = stats[when].as_str().unwrap_or_default();
        Ok(text.parse::<Timestamp>()?.as_nanosecond())
    };
    let gap = sampled_at("read", "cpu_stats")? - sampled_at("preread", "precpu_stats")?;
    ensure!(gap >= SAMPLE_GAP_NANOS, "the samples are only {gap} ns apart");
    Ok(())
}

fn id(object: &Value) -> Result<String> {
    Ok(object["Id"].as_str().context("an answer without an ID")?.to_owned())
}

//! A worker with 500 tasks on one overlay network: what a further task costs, and what the daemon needs at rest.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::json;

use super::Overlay;
use crate::api::Client;
use crate::interrupt;
use crate::measure::{Goal, Samples};
use crate::service::Service;
use crate::side::Side;
use crate::table::median_of;

const WORKER: usize = 1;
/// How many starts are timed, up to the 50th and up to the 500th.
const STARTS: u64 = 15;
/// The pause before each, in which the node finishes what the previous start has caused.
const PAUSE: Duration = Duration::from_millis(300);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const REST: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let subnet = json!({ "IPAM": { "Config": [{ "Subnet": "10.80.0.0/20" }] } });
    let overlay = Overlay::create_with(side, "full", subnet)?;
    let mut manager = side.manager()?;
    let spec = |replicas| overlay.spec("full", WORKER, replicas, json!({}));
    let service = Service::create(&mut manager, &spec(0))?;
    let mut starts_up_to = |last: u64| -> Result<Vec<f64>> {
        let before = last - STARTS;
        service.update(&mut manager, &spec(before))?;
        interrupt::wait("the tasks", TIMEOUT, Duration::from_millis(100), || {
            Ok((service.count_running(&mut manager)? == before).then_some(()))
        })?;
        let start_task = |slot| {
            std::thread::sleep(PAUSE);
            let start = Instant::now();
            service.update(&mut manager, &spec(slot))?;
            wait_for_slot(&mut manager, slot)?;
            Ok(start.elapsed().as_secs_f64() * 1000.0)
        };
        (before + 1..=last).map(start_task).collect()
    };
    let early = starts_up_to(50)?;
    let late = starts_up_to(500)?;
    let ratio = median_of(&late) / median_of(&early);

    let daemon = *side.processes(WORKER)?.first().context("no daemon")?;
    std::thread::sleep(REST);
    let before = daemon.processor_seconds()?;
    std::thread::sleep(REST);
    let busy = (daemon.processor_seconds()? - before) * 1000.0 / REST.as_secs_f64();
    Ok(vec![
        Samples::new("start a node's 50th task", Goal::UnboundMilliseconds, early),
        Samples::new("start its 500th task", Goal::UnboundMilliseconds, late),
        Samples::new("the 500th / the 50th", Goal::TimesAtMost(1.3), vec![ratio]),
        Samples::new(
            "worker with 500 tasks, resident",
            Goal::Megabytes(80.0),
            vec![daemon.resident_mb()?],
        ),
        Samples::new(
            "its processor time for each second at rest",
            Goal::Milliseconds(10.0),
            vec![busy],
        ),
    ])
}

/// Waits until the task of a slot runs. Asks for that task alone, since counting all tasks again and again would itself
/// be work that grows with their number.
fn wait_for_slot(manager: &mut Client, slot: u64) -> Result<()> {
    // The filter is `{"name":["full.SLOT."]}`.
    let list = format!("/tasks?filters=%7B%22name%22:%5B%22full.{slot}.%22%5D%7D");
    let task = interrupt::wait("the new task", TIMEOUT, POLL_INTERVAL, || {
        Ok(manager.get(&list)?[0]["ID"].as_str().map(|id| format!("/tasks/{id}")))
    })?;
    interrupt::wait("the task to run", TIMEOUT, POLL_INTERVAL, || {
        Ok((manager.get(&task)?["Status"]["State"] == "running").then_some(()))
    })
}

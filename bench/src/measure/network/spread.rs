//! The time from the start of a task's container until every node has it in its DNS and behind its virtual IP.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use serde_json::json;

use super::names::resolve;
use super::{Overlay, Place};
use crate::interrupt::wait;
use crate::measure::{Goal, Samples};
use crate::service::Service;
use crate::side::Side;

/// Each of three nodes gets the new task seven times.
const ROUNDS: usize = 21;
/// Shorter pauses would take the processor from the daemons.
const INTERVAL: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(10);

/// What a task on one node saw of the new task.
struct Sighting {
    /// When both the name and the virtual IP had led to it.
    at: Timestamp,
    addresses: BTreeSet<Ipv4Addr>,
    /// The server's answer, which ends with its host name.
    answer: String,
}

pub(crate) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let overlay = Overlay::create(side, "spread")?;
    let observers = (0..side.len()).map(|node| overlay.start_one(&format!("observer{node}"), node));
    let observers: Vec<_> = observers.collect::<Result<_>>()?;
    let values = (0..ROUNDS).map(|round| milliseconds(&overlay, &observers, round));
    let figure = "a new task in the DNS and VIP of all three nodes";
    Ok(vec![Samples::new(figure, Goal::Milliseconds(20.0), values.collect::<Result<_>>()?)])
}

/// Scales a new service from no task to one, so that only the new task can answer.
fn milliseconds(overlay: &Overlay<'_>, observers: &[Place], round: usize) -> Result<f64> {
    let name = format!("new{round}");
    let node = round % observers.len();
    let mut manager = overlay.side.manager()?;
    let mut spec = overlay.spec(&name, node, 0, json!({ "Mode": "vip" }));
    spec["TaskTemplate"]["ContainerSpec"]["Command"] = json!(["httpd", "-f", "-h", "/etc"]);
    let service = Service::create(&mut manager, &spec)?;
    for observer in observers {
        observer.enter(|| await_name(&name))?;
    }
    spec["Mode"]["Replicated"]["Replicas"] = 1.into();
    let sightings: Vec<Sighting> = thread::scope(|scope| {
        let watchers: Vec<_> =
            observers.iter().map(|one| scope.spawn(|| one.enter(|| watch(&name)))).collect();
        service.update(&mut manager, &spec)?;
        watchers
            .into_iter()
            .map(|one| one.join().expect("a watcher's result"))
            .collect::<Result<_>>()
    })?;
    let container = overlay.containers(&name, node)?.pop().context("the task has no container")?;
    let address = overlay.place(&container)?.address;
    let host_name = container["Config"]["Hostname"].as_str().context("no host name")?;
    for Sighting { addresses, answer, .. } in &sightings {
        ensure!(addresses.iter().eq([&address]), "{name} is at {address}, not at {addresses:?}");
        ensure!(answer.trim_end().ends_with(host_name), "{host_name} did not send {answer:?}");
    }
    let started = container["State"]["StartedAt"].as_str().context("no time of the start")?;
    let last = sightings.iter().map(|sighting| sighting.at).max().context("no observer")?;
    let elapsed = last.duration_since(started.parse()?);
    service.remove(&mut manager)?;
    Ok(elapsed.as_secs_f64() * 1000.0)
}

/// A node changes its kernel before its DNS server, so the virtual IP is tried once the task has its name.
fn watch(service: &str) -> Result<Sighting> {
    let virtual_ip = await_name(service)?.pop_first().context("no virtual IP")?;
    let addresses = await_name(&format!("tasks.{service}"))?;
    let mut stream = wait("a connection through the virtual IP", TIMEOUT, INTERVAL, || {
        Ok(TcpStream::connect_timeout(&SocketAddr::from((virtual_ip, 80)), TIMEOUT).ok())
    })?;
    let at = Timestamp::now();
    let mut answer = String::new();
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /hostname HTTP/1.0\r\n\r\n")?;
    stream.read_to_string(&mut answer)?;
    Ok(Sighting { at, addresses, answer })
}

fn await_name(name: &str) -> Result<BTreeSet<Ipv4Addr>> {
    wait(name, TIMEOUT, INTERVAL, || Ok(Some(resolve(name)?).filter(|all| !all.is_empty())))
}

//! What three idle managers send, with all headers from Ethernet's on. They serve metrics.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use super::health::await_healthy;
use super::sharing::sent_bytes;
use super::{Goal, Peer, Samples, Suite};
use crate::interrupt::check;
use crate::service::{Service, spec};
use crate::side::{Layout, Side};

/// The time for the swarm to settle, and the time that is measured. The latter has four examinations for the metrics.
const PAUSE: Duration = Duration::from_secs(10);
const PERIOD: Duration = Duration::from_secs(60);
/// 10 GB a month.
const GOAL: Goal = Goal::PerSecondMax(3800.0);
const LAYOUT: Layout = Layout { managers: 3, workers: 0, spares: 0 };
const SERVICES: usize = 5;
const REPLICAS: usize = 3;

/// For a lab with public addresses, where our links are encrypted.
pub(crate) const PUBLIC: Suite =
    Suite { layout: LAYOUT, peer: Peer::Always, measures: &[("managers-idle-traffic", with_peer)] };
/// These have the proxy and an encrypted network too. Docker has no proxy, and its encryption needs ESP.
pub(crate) const PUBLIC_SITES: Suite = Suite {
    layout: LAYOUT,
    peer: Peer::Never,
    measures: &[("managers-idle-traffic-sites", with_sites)],
};
pub(crate) const PRIVATE_SITES: Suite = Suite {
    layout: LAYOUT,
    peer: Peer::Never,
    measures: &[("managers-idle-traffic-private", with_sites)],
};

fn with_peer(side: &mut Side) -> Result<Vec<Samples>> {
    let empty = rates(
        side,
        [
            "no services: bytes per second from the leader of three",
            "no services: bytes per second from a follower",
        ],
    )?;
    // Docker's virtual IPs need IPVS.
    let mode = if side.is_stock() { "dnsrr" } else { "vip" };
    create_network(side, "plain", json!({}))?;
    for number in 0..SERVICES {
        start(side, &format!("web{number}"), "plain", |spec| {
            spec["EndpointSpec"] = json!({ "Mode": mode })
        })?;
    }
    let busy = rates(
        side,
        [
            "5 services: bytes per second from the leader of three",
            "5 services: bytes per second from a follower",
        ],
    )?;
    Ok(empty.into_iter().chain(busy).collect())
}

fn with_sites(side: &mut Side) -> Result<Vec<Samples>> {
    side.manager()?.post("/swarm/proxy/enable", &json!({}))?;
    create_network(side, "plain", json!({}))?;
    for number in 0..SERVICES {
        start(side, &format!("web{number}"), "plain", |spec| {
            spec["Labels"] =
                json!({ "swarm.http": format!("web{number}.test"), "swarm.http.tls": "off" });
            spec["TaskTemplate"]["ContainerSpec"]["Command"] = json!(["httpd", "-f"]);
        })?;
    }
    let sites = rates(
        side,
        [
            "5 sites: bytes per second from the leader of three",
            "5 sites: bytes per second from a follower",
        ],
    )?;
    create_network(side, "secret", json!({ "encrypted": "" }))?;
    start(side, "db", "secret", |_| {})?;
    let more = rates(
        side,
        [
            "and an encrypted network: bytes per second from the leader",
            "and an encrypted network: bytes per second from a follower",
        ],
    )?;
    Ok(sites.into_iter().chain(more).collect())
}

fn create_network(side: &Side, name: &str, options: Value) -> Result<()> {
    let request = json!({ "Name": name, "Driver": "overlay", "Options": options });
    side.manager()?.post("/networks/create", &request).map(drop)
}

/// Starts a service with a task on each node.
fn start(side: &Side, name: &str, network: &str, change: impl FnOnce(&mut Value)) -> Result<()> {
    let mut manager = side.manager()?;
    let mut spec = spec(name, &side.image, REPLICAS as u64);
    spec["TaskTemplate"]["Networks"] = json!([{ "Target": network }]);
    change(&mut spec);
    Service::create(&mut manager, &spec)?
        .running(&mut manager, REPLICAS, &[], Instant::now())
        .map(drop)
}

fn rates(side: &Side, [of_leader, of_follower]: [&'static str; 2]) -> Result<[Samples; 2]> {
    let leader = await_healthy(side)?;
    let sent = || -> Result<Vec<f64>> {
        (0..side.len()).map(|index| sent_bytes(side.engine(index).host())).collect()
    };
    sleep(PAUSE);
    check()?;
    let (start, before) = (Instant::now(), sent()?);
    while start.elapsed() < PERIOD {
        sleep(Duration::from_secs(1));
        check()?;
    }
    let seconds = start.elapsed().as_secs_f64();
    let mut rates: Vec<f64> =
        sent()?.iter().zip(before).map(|(after, before)| (after - before) / seconds).collect();
    Ok([
        Samples::new(of_leader, GOAL, vec![rates.remove(leader)]),
        Samples::new(of_follower, GOAL, rates),
    ])
}

//! The node's process: loads all services, replaces one task in each round, and checks the results.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context, Result, ensure};
use nix::unistd::Pid;
use swarm_dns::{Endpoint, Sandbox, Supervisor};
use swarm_network::{AttachRequest, netns};
use swarm_overlay::Overlays;

use super::Report;
use super::clock::cost;
use super::frames::{self, CONTAINER, NETWORK, SERVICES, TASKS};
use crate::measure::network::Place;
use crate::measure::network::names::resolve;

const ROUNDS: u32 = 30;
/// The tracked UDP flows that the removal of a backend must look through.
const FLOWS: u32 = 1000;
/// The other nodes don't exist. Within this time the node suspends their backends, which removes flows and takes time.
const SETTLING: Duration = Duration::from_secs(10);

pub(super) async fn run(directory: &Path) -> Result<Report> {
    let container = Place { netns: directory.join("container"), address: CONTAINER };
    let (overlays, dns) = start(directory, &container).await?;
    let apply = async |frame| cost(dns, async { Ok(overlays.apply(frame).await?) }).await;
    let load = apply(frames::snapshot(SERVICES, |_| 0..TASKS)).await?;
    tokio::time::sleep(SETTLING).await;
    let mut additions = Vec::new();
    let mut removals = Vec::new();
    let client = container.enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?))?;
    for service in 0..ROUNDS {
        additions.push(apply(frames::addition(service, TASKS)).await?);
        check_names(&container, service, 0..TASKS + 1)?;
        start_flows(&client, &directory.join("routers").join(NETWORK).join("netns"))?;
        // All other backends change their indexes when the first one goes.
        removals.push(apply(frames::removal(service, 0)).await?);
        check_names(&container, service, 1..TASKS + 1)?;
    }
    let slots = |service| if service < ROUNDS { 1..TASKS + 1 } else { 0..TASKS };
    let differences = overlays.check(frames::snapshot(SERVICES, slots)).await?;
    ensure!(differences.is_empty(), "the node is wrong: {}", differences.join("; "));
    Ok(Report { load, additions, removals })
}

/// Starts a node with one container on an empty network. Also returns its DNS process.
async fn start(directory: &Path, container: &Place) -> Result<(Overlays, Pid)> {
    let process = Arc::new(OnceLock::new());
    let launched = process.clone();
    let launch = Box::new(move |socket: std::os::fd::OwnedFd| {
        let mut command = tokio::process::Command::new(std::env::current_exe()?);
        let child = command.arg("--overlay-dns").stdin(socket).kill_on_drop(true).spawn()?;
        launched.get_or_init(|| child.id());
        Ok(child)
    });
    let dns = Supervisor::start(directory.into(), BTreeMap::new(), launch);
    fs::create_dir(directory.join("routers"))?;
    let overlays = Overlays::open(directory.join("routers"), directory.join("key"));
    let no_wireguard = Box::new(|_| Err(io::ErrorKind::Unsupported.into()));
    let no_relay = Box::new(|_| Err(io::ErrorKind::Unsupported.into()));
    overlays.restore(BTreeSet::new(), dns.clone(), no_wireguard, no_relay).await?;
    overlays.apply(frames::snapshot(0, |_| 0..0)).await?;

    let id = "container";
    let netns = container.netns.clone();
    netns::create(&netns)?;
    let request =
        AttachRequest { container_id: id.into(), netns: netns.clone(), ..Default::default() };
    overlays.attach(NETWORK, container.address, request).await?;
    let endpoint = Endpoint { network: NETWORK.into(), zone: NETWORK.into(), ..Default::default() };
    dns.set(id, Sandbox { netns, endpoints: vec![endpoint], ..Sandbox::default() }).await?;
    let process = process.get().copied().flatten().context("no DNS server was started")?;
    Ok((overlays, Pid::from_raw(process.try_into()?)))
}

/// Sends a datagram to each of many virtual IPs, which starts or renews a flow in the router.
fn start_flows(client: &UdpSocket, router: &Path) -> Result<()> {
    for service in 0..FLOWS {
        client.send_to(&[], (frames::virtual_ip(service), 9))?;
    }
    let read = || fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count");
    let tracked: u32 = netns::run_in(router, read)??.trim().parse()?;
    ensure!(tracked >= FLOWS, "the router tracks {tracked} of {FLOWS} flows");
    Ok(())
}

fn check_names(container: &Place, service: u32, slots: Range<u32>) -> Result<()> {
    let name = format!("tasks.{}", frames::name(service));
    let found = container.enter(|| resolve(&name))?;
    let wanted: BTreeSet<_> = slots.map(|slot| frames::address(service, slot)).collect();
    ensure!(found == wanted, "{name} is {found:?} and should be {wanted:?}");
    Ok(())
}

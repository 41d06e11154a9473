//! Overlay networks: throughput, requests, and how fast and how cheaply nodes follow a change.
//!
//! Most tasks only sleep. The clients and servers are threads of the benchmark in the tasks' network namespaces, so
//! every path is measured with the same code.

pub(crate) mod changes;
pub(super) mod full_node;
mod names;
pub(crate) mod near;
pub(super) mod proxy;
pub(super) mod requests;
pub(super) mod spread;
pub(crate) mod tcp;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use swarm_network::netns;

use super::{Goal, Samples};
use crate::service::{Service, spec};
use crate::side::Side;
use crate::table::median_of;

/// A running task, or a host.
#[derive(Debug, Clone)]
struct Place {
    netns: PathBuf,
    /// Its address on the measured network.
    address: Ipv4Addr,
}

impl Place {
    /// Runs a function in this network namespace. Sockets that it opens stay there.
    fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        netns::run_in(&self.netns, work)?
    }
}

/// An overlay network in a swarm.
struct Overlay<'a> {
    side: &'a Side,
    name: &'static str,
}

impl<'a> Overlay<'a> {
    fn create(side: &'a Side, name: &'static str) -> Result<Self> {
        Self::create_with(side, name, json!({}))
    }

    /// Creates the network with these further fields in the request.
    fn create_with(side: &'a Side, name: &'static str, mut request: Value) -> Result<Self> {
        request["Name"] = name.into();
        request["Driver"] = "overlay".into();
        side.manager()?.post("/networks/create", &request)?;
        Ok(Self { side, name })
    }

    /// The specification of a service whose tasks sleep on one node. It has a virtual IP if `endpoint` asks for one.
    fn spec(&self, name: &str, node: usize, replicas: u64, endpoint: Value) -> Value {
        let mut spec = spec(name, &self.side.image, replicas);
        let constraint = format!("node.hostname=={}", self.side.engine(node).host().name());
        spec["TaskTemplate"]["Placement"] = json!({ "Constraints": [constraint] });
        spec["TaskTemplate"]["Networks"] = json!([{ "Target": self.name }]);
        // A query for a name that is not known yet must fail at once, and not wait for the machine's DNS servers.
        spec["TaskTemplate"]["ContainerSpec"]["DNSConfig"] =
            json!({ "Nameservers": ["127.0.0.1"] });
        spec["EndpointSpec"] = endpoint;
        spec
    }

    /// Starts a service on one node, and returns its tasks.
    fn start(&self, name: &str, node: usize, replicas: u64, endpoint: Value) -> Result<Vec<Place>> {
        let mut manager = self.side.manager()?;
        let count = replicas.try_into()?;
        let service = Service::create(&mut manager, &self.spec(name, node, replicas, endpoint))?;
        service.running(&mut manager, count, &[], Instant::now())?;
        let containers = self.containers(name, node)?;
        ensure!(containers.len() == count, "{name} has {} containers", containers.len());
        containers.iter().map(|container| self.place(container)).collect()
    }

    /// Starts one task without a virtual IP.
    fn start_one(&self, name: &str, node: usize) -> Result<Place> {
        Ok(self.start(name, node, 1, json!({ "Mode": "dnsrr" }))?.remove(0))
    }

    /// The details of a service's running containers on a node.
    fn containers(&self, service: &str, node: usize) -> Result<Vec<Value>> {
        let mut client = self.side.client(node)?;
        let all = client.get("/containers/json")?;
        let all = all.as_array().context("no list of containers")?.iter();
        all.filter(|one| one["Labels"]["com.docker.swarm.service.name"] == service)
            .filter_map(|one| one["Id"].as_str())
            .map(|id| client.get(&format!("/containers/{id}/json")))
            .collect()
    }

    fn place(&self, container: &Value) -> Result<Place> {
        let address = container["NetworkSettings"]["Networks"][self.name]["IPAddress"].as_str();
        Ok(Place {
            netns: format!("/proc/{}/ns/net", container["State"]["Pid"]).into(),
            address: address.context("a task without an address")?.parse()?,
        })
    }
}

/// The ratio of two paths in each round, with the medians of both as a note.
fn share(
    figure: &'static str,
    least: Option<f64>,
    own: &[f64],
    base: &[f64],
    unit: &str,
) -> Samples {
    let values = own.iter().zip(base).map(|(own, base)| own / base).collect();
    let [own, base] = [own, base].map(|values| crate::rounding::number(median_of(values)));
    let note = format!("medians of {own} and {base} {unit}");
    Samples {
        figure,
        goal: least.map_or(Goal::UnboundShare, Goal::Share),
        values,
        note: Some(note),
    }
}

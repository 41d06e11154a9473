//! What the managers record about a service, and whether the clients on each node see the same.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde_json::Value;
use swarm_e2e::PATIENCE;
use swarm_testkit::{Daemon, Engine};

use super::load::Route;
use super::site::{PORT, Site, ensure, eventually};

/// Requests for each route in one comparison. They miss one wrong backend among four once in a hundred times.
const SAMPLES: usize = 16;
/// A comparison is repeated anyway, so it does not wait for a lost packet to be sent again.
const TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) vip: Ipv4Addr,
    pub(super) published: BTreeSet<u16>,
    /// The addresses of the tasks that run and should run, by their host names.
    pub(super) tasks: BTreeMap<String, Ipv4Addr>,
    /// The number of tasks that should stop and have not stopped yet.
    pub(super) stopping: usize,
}

impl Service {
    pub(super) fn read(manager: &Daemon, name: &str) -> Result<Self, String> {
        let service = get(manager, &format!("/services/{name}"))?;
        let network = &service["Spec"]["TaskTemplate"]["Networks"][0]["Target"];
        let vip = list(&service["Endpoint"]["VirtualIPs"]).find(|vip| vip["NetworkID"] == *network);
        let vip = vip.and_then(|vip| address(&vip["Addr"])).ok_or("no virtual IP yet")?;
        let ports = list(&service["Endpoint"]["Ports"]);
        let published =
            ports.filter_map(|port| port["PublishedPort"].as_u64()?.try_into().ok()).collect();
        let all = get(manager, "/tasks")?;
        let (wanted, stopping): (Vec<_>, Vec<_>) = list(&all)
            .filter(|task| task["ServiceID"] == service["ID"])
            .filter(|task| task["Status"]["State"] == "running")
            .partition(|task| task["DesiredState"] == "running");
        let task = |task: &Value| {
            let own =
                list(&task["NetworksAttachments"]).find(|own| own["Network"]["ID"] == *network);
            Some((format!("{name}-{}", task["ID"].as_str()?), address(&own?["Addresses"][0])?))
        };
        let tasks = wanted.into_iter().filter_map(task).collect();
        Ok(Self { name: name.to_owned(), vip, published, tasks, stopping: stopping.len() })
    }

    /// The tasks' addresses, sorted.
    pub(super) fn addresses(&self) -> Vec<Ipv4Addr> {
        self.tasks.values().copied().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Compares the names, the tasks' addresses, the virtual IP and the published ports on one node.
    pub(super) fn compare(&self, site: &Site, node: usize) -> Result<(), String> {
        let caller = site.callers[node].with_timeout(TIMEOUT);
        let on = node + 1;
        let tasks = format!("tasks.{}", self.name);
        for (name, wanted) in [(&self.name, vec![self.vip]), (&tasks, self.addresses())] {
            let found = caller.resolve(name);
            let is_right = found.as_ref().is_ok_and(|found| *found == wanted);
            ensure(is_right, || format!("{name} on node{on} is {found:?}, not {wanted:?}"))?;
        }
        for (host, address) in &self.tasks {
            let answer = caller.ask((*address, PORT));
            let is_right = answer.as_ref().is_ok_and(|answer| answer.host == *host);
            ensure(is_right, || format!("{host} at {address} from node{on}: {answer:?}"))?;
        }
        for Route { name, from, to, .. } in Route::through(site, node, self) {
            for _ in 0..SAMPLES {
                let answer = from.with_timeout(TIMEOUT).ask(to);
                let is_right = answer.as_ref().is_ok_and(|own| self.tasks.contains_key(&own.host));
                ensure(is_right, || format!("{name}: {answer:?}"))?;
            }
        }
        Ok(())
    }
}

impl Site {
    /// Waits until a service has this many tasks, no other one runs, and every node sees that.
    #[track_caller]
    pub(super) fn await_service(&self, name: &str, count: usize) -> Service {
        self.await_where(name, |service| service.tasks.len() == count)
    }

    /// Like [`Site::await_service`], until new tasks have replaced all of these.
    #[track_caller]
    pub(super) fn await_replaced(&self, old: &Service) -> Service {
        self.await_where(&old.name, |new| {
            new.tasks.len() == old.tasks.len()
                && new.tasks.keys().all(|host| !old.tasks.contains_key(host))
        })
    }

    #[track_caller]
    pub(super) fn await_where(&self, name: &str, condition: impl Fn(&Service) -> bool) -> Service {
        eventually(|| {
            let service = Service::read(&self.cluster[0], name)?;
            ensure(service.stopping == 0 && condition(&service), || format!("{service:?}"))?;
            (0..self.callers.len()).try_for_each(|node| service.compare(self, node))?;
            Ok(service)
        })
    }
}

/// Reads from the API, which takes far less processor time than the CLI.
pub(super) fn get(node: &Daemon, path: &str) -> Result<Value, String> {
    let mut answer = String::new();
    let read = UnixStream::connect(node.socket()).and_then(|mut stream| {
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: docker\r\n\r\n").as_bytes())?;
        stream.read_to_string(&mut answer)
    });
    read.map_err(|error| format!("{path}: {error}"))?;
    let body = answer.split_once("\r\n\r\n").filter(|(head, _)| head.contains(" 200 "));
    body.and_then(|(_, body)| serde_json::from_str(body).ok()).ok_or(format!("{path}: {answer}"))
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn address(cidr: &Value) -> Option<Ipv4Addr> {
    cidr.as_str()?.split('/').next()?.parse().ok()
}

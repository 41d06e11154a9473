//! A swarm of several machines with the same engine: one of the two sides of a comparison.

use anyhow::{Context, Result};
use swarm_testkit::{Engine, Host, Lab, Output, StockEngine, busybox_image_tar};

use crate::api::Client;
use crate::machine::Machine;
use crate::process::Process;

const IMAGE: &str = "busybox:bench";
/// The port of registries in the lab, and the address of one on the first host.
pub(crate) const REGISTRY_PORT: u16 = 5000;
pub(crate) const REGISTRY: &str = "10.77.0.1:5000";

/// The machines of a swarm, in this order.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout {
    /// The first manager initialises the swarm.
    pub(crate) managers: usize,
    pub(crate) workers: usize,
    /// Machines with a running engine that have not joined the swarm.
    pub(crate) spares: usize,
}

/// A swarm of several hosts with the image on each. The first host has initialised it.
pub(crate) struct Side {
    machines: Vec<Machine>,
    /// The number of machines that are in the swarm.
    members: usize,
    /// The image's ID. With an ID, neither side contacts a registry.
    pub(crate) image: String,
    lab: Lab,
}

impl Side {
    /// Starts a swarm of our daemons.
    pub(crate) fn ours(layout: Layout) -> Result<Self> {
        Self::ours_in(Lab::new(), layout)
    }

    /// Like [`Side::ours`], in this lab.
    pub(crate) fn ours_in(lab: Lab, layout: Layout) -> Result<Self> {
        Self::start(lab, "node", layout, Machine::ours)
    }

    /// Starts a swarm of Docker's engines.
    pub(crate) fn stock(layout: Layout) -> Result<Self> {
        Self::stock_in(Lab::new(), layout)
    }

    /// Like [`Side::stock`], in this lab.
    pub(crate) fn stock_in(lab: Lab, layout: Layout) -> Result<Self> {
        Self::start(lab, "stock", layout, Machine::stock)
    }

    /// Starts a swarm whose first machine is ours, and whose others are Docker's with their default settings.
    pub(crate) fn mixed(layout: Layout) -> Result<Self> {
        Self::start(Lab::new(), "mixed", layout, |host| {
            if host.name() == "mixed1" {
                Machine::ours(host)
            } else {
                Machine::Stock(StockEngine::start(host, &[]))
            }
        })
    }

    fn start(
        lab: Lab,
        name: &str,
        layout: Layout,
        start: impl Fn(Host) -> Machine,
    ) -> Result<Self> {
        let host = |number| with_runtime_directory(lab.host(&format!("{name}{number}")));
        let members = layout.managers + layout.workers;
        let count = members + layout.spares;
        let machines: Vec<Machine> = (1..=count).map(|number| start(host(number))).collect();
        let archive = lab.directory().join("image.tar");
        std::fs::write(&archive, busybox_image_tar(IMAGE))?;
        let address = machines[0].host().address().to_string();
        machines[0].docker(&["swarm", "init", "--advertise-addr", &address]).ok();
        for (index, machine) in machines.iter().enumerate().take(members).skip(1) {
            let role = if index < layout.managers { "manager" } else { "worker" };
            let token = machines[0].docker(&["swarm", "join-token", "--quiet", role]).ok();
            machine.docker(&["swarm", "join", "--token", &token, &format!("{address}:2377")]).ok();
        }
        for machine in &machines {
            machine.docker(&["load", "--input", archive.to_str().context("a plain path")?]).ok();
        }
        let mut side = Self { machines, members, image: String::new(), lab };
        let image = side.manager()?.get(&format!("/images/{IMAGE}/json"))?;
        side.image = image["Id"].as_str().context("an image without ID")?.into();
        Ok(side)
    }

    /// Returns the number of machines in the swarm.
    pub(crate) fn len(&self) -> usize {
        self.members
    }

    /// Returns the lab, to add more hosts.
    pub(crate) fn lab(&self) -> &Lab {
        &self.lab
    }

    /// Whether this side runs Docker's engines.
    pub(crate) fn is_stock(&self) -> bool {
        matches!(self.machines[0], Machine::Stock(_))
    }

    /// Returns the machines, the first manager first. In a layout without workers, all of them are managers.
    pub(crate) fn managers(&self) -> &[Machine] {
        &self.machines
    }

    /// Returns a machine, for example to kill or restart it.
    pub(crate) fn machine(&mut self, index: usize) -> &mut Machine {
        &mut self.machines[index]
    }

    /// Runs a function for all machines in parallel.
    pub(crate) fn at_once<T>(&mut self, act: impl Fn(usize, &mut Machine) -> T + Sync) {
        std::thread::scope(|scope| {
            for (index, machine) in self.machines.iter_mut().enumerate() {
                let act = &act;
                scope.spawn(move || drop(act(index, machine)));
            }
        });
    }

    /// Splits the members into a group of `count` members, which begins with `first`, and the rest. The other members
    /// of the group differ from round to round.
    pub(crate) fn split(
        &self,
        first: usize,
        count: usize,
        round: usize,
    ) -> (Vec<usize>, Vec<usize>) {
        let others = self.members - 1;
        let next = |at: usize| (first + 1 + (round + at) % others) % self.members;
        let group: Vec<usize> = std::iter::once(first).chain((0..count - 1).map(next)).collect();
        let rest = (0..self.members).filter(|index| !group.contains(index)).collect();
        (group, rest)
    }

    /// Prints the logs of all daemons.
    pub(crate) fn print_logs(&self) {
        for machine in &self.machines {
            swarm_testkit::print_log(machine.host().name(), &machine.log());
        }
    }

    /// Opens a connection to an engine.
    pub(crate) fn client(&self, index: usize) -> Result<Client> {
        Client::open(&self.engine(index).socket())
    }

    /// Opens a connection to the first manager.
    pub(crate) fn manager(&self) -> Result<Client> {
        self.client(0)
    }

    /// Returns an engine; the first one is a manager.
    pub(crate) fn engine(&self, index: usize) -> &dyn Engine {
        &self.machines[index]
    }

    /// Returns all processes of an engine's daemon, since dockerd has its own containerd.
    pub(crate) fn processes(&self, index: usize) -> Result<Vec<Process>> {
        let daemon = Process::of_file(&self.engine(index).host().directory().join("pid"))?;
        let mut processes = vec![daemon];
        processes
            .extend(daemon.children()?.into_iter().filter(|child| child.name() == "containerd"));
        Ok(processes)
    }
}

/// Mounts a tmpfs on a host's directory for runtime data, because `/run` is in memory on real machines too.
fn with_runtime_directory(host: Host) -> Host {
    let directory = host.directory().join("exec");
    std::fs::create_dir_all(&directory).expect("create a directory");
    Output::of(host.command("mount").args(["-t", "tmpfs", "tmpfs"]).arg(directory)).ok();
    host
}

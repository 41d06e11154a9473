//! Several daemons of ours on the hosts of one lab.

use std::ops::{Index, IndexMut};
use std::path::Path;

use crate::swarm::UMASK;
use crate::{Conditions, Daemon, Engine, Lab, swarm_binary};

/// Daemons `node1`, `node2` and so on; `cluster[0]` is the first.
#[derive(Debug)]
pub struct Cluster {
    daemons: Vec<Daemon>,
    lab: Lab,
}

impl Cluster {
    /// Starts `count` daemons that do not form a swarm yet.
    pub fn start(count: usize) -> Self {
        Self::start_in(Lab::new(), &swarm_binary(), count, &[])
    }

    /// Like [`Cluster::start`], in this lab, and with this executable and these flags for each daemon.
    pub fn start_in(lab: Lab, executable: &Path, count: usize, flags: &[&str]) -> Self {
        let daemons = (1..=count)
            .map(|number| lab.host(&format!("node{number}")))
            .map(|host| Daemon::start_from(executable.into(), host, UMASK, flags))
            .collect();
        Self { daemons, lab }
    }

    /// Starts `count` daemons as one swarm: the first is the manager, the others are workers.
    pub fn swarm(count: usize) -> Self {
        Self::swarm_of(1, count.saturating_sub(1))
    }

    /// Starts daemons as one swarm: first the managers, of which the first initialises it, then the workers.
    pub fn swarm_of(managers: usize, workers: usize) -> Self {
        Self::swarm_with(managers, workers, &[])
    }

    /// Like [`Cluster::swarm_of`], with these flags for each daemon.
    pub fn swarm_with(managers: usize, workers: usize, flags: &[&str]) -> Self {
        Self::swarm_in(Lab::new(), &swarm_binary(), managers, workers, flags)
    }

    /// Like [`Cluster::swarm_of`], in a [rough](Lab::rough) lab.
    pub fn rough_swarm(conditions: Conditions, managers: usize, workers: usize) -> Self {
        Self::swarm_in(Lab::rough(conditions), &swarm_binary(), managers, workers, &[])
    }

    /// Like [`Cluster::swarm_with`], in this lab and with this executable.
    pub fn swarm_in(
        lab: Lab,
        executable: &Path,
        managers: usize,
        workers: usize,
        flags: &[&str],
    ) -> Self {
        let cluster = Self::start_in(lab, executable, managers + workers, flags);
        let manager = cluster[0].host().address().to_string();
        cluster[0].docker(&["swarm", "init", "--advertise-addr", &manager]).ok();
        let token = |role: &str| cluster[0].docker(&["swarm", "join-token", "--quiet", role]).ok();
        let manager_token = token("manager");
        let worker_token = token("worker");
        let remote = format!("{manager}:2377");
        for (number, daemon) in cluster.daemons.iter().enumerate().skip(1) {
            let token = if number < managers { &manager_token } else { &worker_token };
            daemon.docker(&["swarm", "join", "--token", token, &remote]).ok();
        }
        cluster
    }

    /// The lab, to add more hosts.
    pub fn lab(&self) -> &Lab {
        &self.lab
    }

    /// All daemons.
    pub fn daemons(&self) -> &[Daemon] {
        &self.daemons
    }

    /// Loads an image archive into every daemon.
    pub fn load(&self, image_tar: &[u8]) {
        let path = self.lab.directory().join("image.tar");
        std::fs::write(&path, image_tar).expect("write the image");
        let path = path.to_str().expect("a plain path");
        for daemon in &self.daemons {
            daemon.docker(&["load", "--input", path]).ok();
        }
    }
}

impl Index<usize> for Cluster {
    type Output = Daemon;

    fn index(&self, index: usize) -> &Daemon {
        &self.daemons[index]
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, index: usize) -> &mut Daemon {
        &mut self.daemons[index]
    }
}

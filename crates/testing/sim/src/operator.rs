//! Simulates the operator, who creates the cluster, and promotes and demotes machines.

use std::time::Duration;

use swarm_ca::Role;
use swarm_proto::v1::{Annotations, Cluster, ClusterSpec, Node, NodeSpec};
use swarm_store::{DEFAULT_CLUSTER_NAME, Error, Transaction};

use crate::authority::{CLUSTER, first_manager};
use crate::client::networks::{INGRESS, network};
use crate::maintenance::set_role;
use crate::membership::node_id;
use crate::operator_plan::FIRST_MANAGER;
use crate::world::{Event, World};

/// How often the operator checks the cluster.
const PERIOD: Duration = Duration::from_millis(500);

impl World {
    /// Compares the leader's state with the plan, and requests what is missing.
    pub(crate) fn operate(&mut self) {
        self.after(PERIOD, Event::Operator);
        let Some(leader) = self.leader() else { return };
        if !self.operator.is_bootstrapped {
            self.bootstrap(leader);
        }
        let wanted = self.operator.wanted().clone();
        for id in &wanted {
            if !self.managers.contains_key(id) {
                // Half of the machines join as workers and are promoted.
                let is_manager = self.env.random.chance(500);
                self.add_machine(*id, if is_manager { Role::Manager } else { Role::Worker });
            }
        }
        let now = self.env.now;
        let Some(machine) = self.managers.get(&leader) else { return };
        crate::clock::set(now, machine.ahead_ms);
        let machines: Vec<u64> = self.managers.keys().copied().collect();
        let Some(process) = self.process(leader) else { return };
        for id in machines {
            let role = if wanted.contains(&id) { Role::Manager } else { Role::Worker };
            // A request that was refused or lost is repeated.
            let _ = set_role(process, now, id, role);
        }
        self.run_manager(leader, false);
    }

    fn bootstrap(&mut self, leader: u64) {
        let nodes = self.operator.nodes.clone();
        crate::clock::set(self.env.now, 0);
        let Some(machine) = self.managers.get_mut(&leader) else { return };
        if let Some(process) = &mut machine.process {
            process.request(&mut self.env, 0, |transaction| bootstrap(transaction, &nodes));
            self.operator.is_bootstrapped = true;
            self.run_manager(leader, false);
        }
    }
}

/// Creates the cluster and its nodes, like `swarm_manager` and its CA.
fn bootstrap(transaction: &mut Transaction<'_>, nodes: &[String]) -> Result<(), Error> {
    if transaction.cluster().is_some() {
        return Ok(());
    }
    let name = DEFAULT_CLUSTER_NAME.to_owned();
    let annotations = Some(Annotations { name, ..Annotations::default() });
    let spec = Some(ClusterSpec { annotations, ..ClusterSpec::default() });
    transaction.create(Cluster { id: CLUSTER.to_owned(), spec, ..Cluster::default() })?;
    transaction.create(first_manager(&node_id(FIRST_MANAGER)))?;
    transaction.create(network(INGRESS, Some("10.255.0.0/16".to_owned())))?;
    nodes.iter().try_for_each(|id| {
        let spec = Some(NodeSpec::default());
        transaction.create(Node { id: id.clone(), spec, ..Node::default() })
    })
}

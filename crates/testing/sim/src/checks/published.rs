//! Checks that no follower is ahead of the log: every endpoint in a frame was committed before.

use std::collections::BTreeSet;

use swarm_proto::endpoints::Frame;
use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::v1::{Node, Task};
use swarm_store::Tables;

use super::overlay::{Address, addresses, endpoint_state, show};
use crate::violation::{Violation, violation};

/// The endpoints of all commits, each with its node's number, its service and its state.
#[derive(Debug, Default)]
pub(crate) struct Published {
    committed: BTreeSet<(Address, u32, String, State)>,
    /// The number of checked endpoints.
    pub(crate) checked: usize,
}

impl Published {
    pub(super) fn see(&mut self, tables: &Tables) {
        for task in tables.iter::<Task>().filter(|task| !task.networks.is_empty()) {
            let node = tables.get::<Node>(&task.node_id);
            let Some((state, node)) = endpoint_state(tables, task).zip(node) else { continue };
            let endpoint = |address| (address, node.number, task.service_id.clone(), state);
            self.committed.extend(addresses(task).map(endpoint));
        }
    }

    pub(crate) fn check(&mut self, frame: &Frame) -> Result<(), Violation> {
        for update in &frame.networks {
            for record in &update.endpoints {
                self.checked += 1;
                let address = (update.id.clone(), record.address);
                let endpoint = (address, record.node, record.service_id.clone(), record.state());
                if !self.committed.contains(&endpoint) {
                    let address = show(&endpoint.0);
                    let state = record.state();
                    return Err(violation!(
                        "no follower is ahead of the log: {address} is {state:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}

//! Checks that no packet for one service reaches another, however old the sender's view is.

use std::collections::BTreeMap;

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::network::recipient;

use super::overlay::{addresses, show};
use crate::follower::FollowerView;
use crate::violation::{Violation, violation};
use crate::worker::{Worker, address_of};

/// Sends a packet from every node to every backend that it knows on another.
pub(crate) fn deliveries(
    views: &BTreeMap<String, FollowerView>,
    workers: &BTreeMap<u64, Worker>,
) -> Result<(), Violation> {
    for worker in workers.values() {
        let receiver = worker.node_id();
        let machine = address_of(&receiver);
        for task in worker.records.values().filter(|task| worker.engine.is_running(&task.id)) {
            for address in addresses(task) {
                let reaches = |(_, view): &(&String, &FollowerView)| {
                    view.endpoint(&address.0, address.1).is_some_and(|record| {
                        record.state() == State::Serving
                            && record.service_id != task.service_id
                            && view.peers.get(&record.node) == Some(&machine)
                            && [0, recipient(&task.service_id)].contains(&record.recipient)
                    })
                };
                if let Some((sender, _)) =
                    views.iter().filter(|(node, _)| **node != receiver).find(reaches)
                {
                    let address = show(&address);
                    return Err(violation!(
                        "no packet reaches another service: {sender} sends to {address} on {receiver}"
                    ));
                }
            }
        }
    }
    Ok(())
}

//! Where a volume is, according to the tasks, the managers' records and the nodes' reports.

use std::collections::BTreeMap;

use swarm_client::objects::{NodeId, Task};
use swarm_proto::reports::{SlotVolumes, Volume};

use super::Site;

impl Site {
    /// The nodes with a volume's current data, by the best evidence that there is.
    pub(crate) fn holders(&self, volume: &str) -> Vec<NodeId> {
        let copies = self.copies(volume);
        let filled = copies.iter().filter(|(_, is_empty)| !**is_empty).map(|(node, _)| *node);
        let recorded = self.records_of_removed_services(volume).map(|slot| &slot.node_id);
        // Among empty copies, the managers would prefer the one that they remember.
        let empty = recorded.filter(|node| copies.contains_key(node)).chain(copies.keys().copied());
        let evidence = [self.nodes_in_use(volume), filled.collect(), empty.take(1).collect()];
        let best = evidence.into_iter().find(|nodes| !nodes.is_empty());
        best.into_iter().flatten().cloned().map(NodeId).collect()
    }

    /// The nodes on which tasks run with a volume, or else those on which the slots of services have it.
    pub(crate) fn nodes_in_use(&self, volume: &str) -> Vec<&String> {
        let mounts = |task: &&Task| {
            task.runs() && task.spec.container.mounts.iter().any(|it| it.source == volume)
        };
        let running = self.swarm().0.tasks.iter().filter(mounts).map(|task| &task.node_id.0);
        let running: Vec<_> = running.collect();
        if !running.is_empty() {
            return running;
        }
        // The managers know these even while the node is down.
        let tracked = self.records(volume).filter(|slot| slot.removed_service_name.is_empty());
        tracked.map(|slot| &slot.node_id).collect()
    }

    /// The nodes that have a volume, and whether it is empty there. A node that is down counts if a record names it.
    pub(crate) fn copies(&self, volume: &str) -> BTreeMap<&String, bool> {
        let lists = self.swarm().0;
        // A report lags by seconds, so the node that answers was asked itself.
        let mut copies = BTreeMap::from([(&self.node().0, false)]);
        for node in lists.observations.iter().flat_map(|it| &it.nodes) {
            let found = node.report.iter().flat_map(|it| &it.volumes).find(|it| it.name == volume);
            copies.extend(found.map(|it| (&node.node_id, it.is_empty)));
        }
        let is_down = |id: &&String| lists.nodes.iter().any(|it| it.id.0 == **id && it.is_down());
        let unseen = self.records(volume).map(|slot| &slot.node_id).filter(is_down);
        copies.extend(unseen.map(|id| (id, false)));
        copies.retain(|node, _| **node != self.node().0 || self.volumes.contains(volume));
        copies
    }

    /// Whether a volume is still on the node where a removed service last had it.
    pub(crate) fn has_recorded_copy(&self, volume: &str) -> bool {
        let copies = self.copies(volume);
        self.records_of_removed_services(volume).any(|slot| copies.contains_key(&slot.node_id))
    }

    /// Whether the reports may be outdated, since the services that used a volume may have been removed during a move.
    pub(crate) fn may_have_moved(&self, volume: &str) -> bool {
        self.swarm().0.nodes.len() > 1
            && self.nodes_in_use(volume).is_empty()
            && self.records_of_removed_services(volume).next().is_some()
    }

    /// Whether a node has a volume's data, perhaps under the name that it gets at the end of a move.
    pub(crate) fn may_have(&self, node_id: &String, volume: &str) -> bool {
        self.copies(volume).contains_key(node_id) || self.renamed_copy(node_id, volume).is_some()
    }

    pub(crate) fn renamed_copy(&self, node_id: &str, volume: &str) -> Option<&Volume> {
        let prefix = format!("{volume}.");
        self.reported_volumes(node_id).find(|it| it.name.starts_with(&prefix))
    }

    /// The record of a removed service that has the name of one of these.
    pub(crate) fn inherited_record(&self, volume: &str, services: &[&str]) -> Option<&SlotVolumes> {
        self.records_of_removed_services(volume).find(|record| {
            services.iter().any(|name| name.eq_ignore_ascii_case(&record.removed_service_name))
        })
    }

    pub(crate) fn records_of_removed_services(
        &self,
        volume: &str,
    ) -> impl Iterator<Item = &SlotVolumes> {
        self.records(volume).filter(|slot| !slot.removed_service_name.is_empty())
    }

    fn records(&self, volume: &str) -> impl Iterator<Item = &SlotVolumes> {
        let slots = self.swarm().0.observations.iter().flat_map(|it| &it.slots);
        slots.filter(move |slot| slot.volume_names.iter().any(|name| name == volume))
    }

    fn reported_volumes(&self, node_id: &str) -> impl Iterator<Item = &Volume> {
        let mut nodes = self.swarm().0.observations.iter().flat_map(|it| &it.nodes);
        let report = nodes.find(|node| node.node_id == node_id).and_then(|it| it.report.as_ref());
        report.into_iter().flat_map(|it| &it.volumes)
    }
}

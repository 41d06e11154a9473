//! The inventories of the nodes, and which of them may serve an image.
//!
//! A worker's inventory is only a claim. A false one costs the reader an attempt, since it checks what it gets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_proto::id::NodeId;
use swarm_proto::images::{Holder, Inventory, StoredImage};
use swarm_proto::v1::{Node, NodeRole};
use swarm_store::Tables;

use crate::want::{Wanted, architecture};

/// The images of all nodes that follow the leader.
#[derive(Debug, Default)]
pub(crate) struct Holdings {
    nodes: BTreeMap<NodeId, Vec<Arc<StoredImage>>>,
    /// For each ID and each name, the image on each node.
    index: BTreeMap<String, BTreeMap<NodeId, Arc<StoredImage>>>,
}

impl Holdings {
    pub(crate) fn replace(&mut self, node_id: &str, inventory: Inventory) {
        let mut images = self.remove(node_id);
        let changed_ids = inventory.images.iter().map(|image| &image.id);
        let outdated: BTreeSet<_> = changed_ids.chain(&inventory.removed_ids).collect();
        images.retain(|image| inventory.is_delta && !outdated.contains(&image.id));
        images.extend(inventory.images.into_iter().map(Arc::new));
        for image in &images {
            for key in keys(image) {
                self.index.entry(key.clone()).or_default().insert(node_id.into(), image.clone());
            }
        }
        self.nodes.insert(node_id.into(), images);
    }

    /// Removes the images of a node, and returns them.
    pub(crate) fn remove(&mut self, node_id: &str) -> Vec<Arc<StoredImage>> {
        let images = self.nodes.remove(node_id).unwrap_or_default();
        for image in &images {
            for key in keys(image) {
                let Some(nodes) = self.index.get_mut(key) else { continue };
                nodes.remove(node_id);
                if nodes.is_empty() {
                    self.index.remove(key);
                }
            }
        }
        images
    }

    /// Each node's ID with its images.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (&NodeId, &Vec<Arc<StoredImage>>)> {
        self.nodes.iter()
    }

    pub(crate) fn has(&self, node_id: &str, image_id: &str) -> bool {
        self.index.get(image_id).is_some_and(|nodes| nodes.contains_key(node_id))
    }

    pub(crate) fn has_node(&self, node_id: &str) -> bool {
        self.nodes.contains_key(node_id)
    }

    /// The IDs of the nodes that have an image under this ID or name, each with its image.
    pub(crate) fn everywhere<'a>(
        &'a self,
        key: &str,
    ) -> impl Iterator<Item = (&'a NodeId, &'a StoredImage)> + use<'a> {
        self.index.get(key).into_iter().flatten().map(|(node_id, image)| (node_id, &**image))
    }

    /// Like [`everywhere`](Self::everywhere), for the nodes that are up.
    pub(crate) fn on_live_nodes<'a>(
        &'a self,
        tables: &'a Tables,
        key: &str,
    ) -> impl Iterator<Item = (&'a Node, &'a StoredImage)> + use<'a> {
        self.everywhere(key)
            .filter_map(|(node_id, image)| Some((live_node(tables, node_id)?, image)))
    }

    /// The nodes that are up and may serve the image, by their IDs.
    pub(crate) fn holders(&self, tables: &Tables, wanted: &Wanted) -> BTreeMap<NodeId, Holder> {
        let (Wanted::Local(key) | Wanted::Named { reference: key, .. }) = wanted;
        let mut holders = BTreeMap::new();
        for (node_id, image) in self.index.get(key).into_iter().flatten() {
            if let Some(node) = live_node(tables, node_id)
                && may_serve(node, image, wanted)
            {
                let hostname = node.description.as_ref().map(|it| it.hostname.clone());
                let holder = Holder {
                    node_id: node_id.to_string(),
                    hostname: hostname.unwrap_or_default(),
                    image_id: image.id.clone(),
                    is_trusted: is_manager(node),
                };
                holders.insert(node_id.clone(), holder);
            }
        }
        holders
    }
}

/// An image's ID and its names.
pub(crate) fn keys(image: &StoredImage) -> impl Iterator<Item = &String> {
    std::iter::once(&image.id).chain(image.names.iter().map(|name| &name.reference))
}

pub(crate) fn live_node<'a>(tables: &'a Tables, node_id: &str) -> Option<&'a Node> {
    let node = tables.get::<Node>(node_id)?;
    let is_down = node.is_down();
    (!is_down).then_some(node)
}

pub(crate) fn is_manager(node: &Node) -> bool {
    node.role() == NodeRole::Manager
}

/// Whether the node is a manager that tells the leader its images, as Docker Engine does not.
pub(crate) fn is_reporting_manager(node: &Node) -> bool {
    is_manager(node) && node.is_ours()
}

/// Whether the image was pulled from the repository of this tag, or pushed to it.
pub(crate) fn is_from_registry(image: &StoredImage, tag: &str) -> bool {
    let repository = tag.rsplit_once(':').map_or(tag, |(repository, _)| repository);
    let mut digests = image.names.iter().filter_map(|name| name.reference.split_once('@'));
    digests.any(|(own, _)| own == repository)
}

fn may_serve(node: &Node, image: &StoredImage, wanted: &Wanted) -> bool {
    match wanted {
        Wanted::Local(id) => image.id == *id,
        Wanted::Named { reference, grant, architecture: wanted } => {
            // Only manifests can show that a worker's image is the right one, and a tag has none.
            let is_proven = reference.contains('@')
                && image.names.iter().any(|name| name.reference == *reference && name.is_proven);
            let is_granted = image.grants.iter().any(|own| own.is_empty() || own == grant);
            // Whoever creates a service can see what users have put on a manager.
            let is_visible = is_manager(node) && !image.is_fetched;
            architecture(node) == wanted
                && (is_proven || is_manager(node))
                && (is_granted || is_visible)
        }
    }
}

//! Which nodes can take a task with overlay networks.
//!
//! Our nodes and stock engines share networks through Docker's gossip. A network that they can't share works on one kind
//! of node only: on stock engines while one of them may lead, and otherwise on ours.

use std::sync::Arc;

use swarm_proto::network::{Feature, OVERLAY};
use swarm_proto::v1::{Node, Task};
use swarm_store::Tables;

use crate::refusal::Refusal;

const OVERLAY_NETWORKS: &str = "overlay networks";

/// The kinds of nodes in a swarm that limit where overlay networks work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Mix {
    has_stock_engine: bool,
    has_stock_manager: bool,
    has_node_with_esp: bool,
}

impl Mix {
    pub(crate) fn of<'a>(nodes: impl IntoIterator<Item = &'a Arc<Node>>) -> Self {
        nodes.into_iter().fold(Self::default(), |mix, node| Self {
            has_stock_engine: mix.has_stock_engine || node.is_stock_engine(),
            has_node_with_esp: mix.has_node_with_esp || node.has_esp(),
            has_stock_manager: mix.has_stock_manager || node.is_stock_manager(),
        })
    }

    /// If none of our nodes has ESP, a stock worker does not take encrypted networks away from them.
    fn uses_esp(self) -> bool {
        self.has_stock_manager || self.has_stock_engine && self.has_node_with_esp
    }

    pub(crate) fn of_swarm(tables: &Tables) -> Self {
        Self::of(tables.iter::<Node>())
    }
}

/// What the overlay networks of a task need from its node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OverlayNeeds {
    /// The task has no overlay network.
    #[default]
    Nothing,
    /// A node of either kind. For encryption, ours must have ESP.
    Shared { encryption: bool },
    /// A stock engine, since the two kinds of nodes can't share this feature.
    StockEngine(Feature),
    /// One of our nodes, with these features.
    DataPath { cause: Feature, ipv6: bool, encryption: bool },
}

impl OverlayNeeds {
    pub(crate) fn of(task: &Task, mix: Mix) -> Self {
        let networks = task.networks.iter().filter_map(|attachment| attachment.network.as_deref());
        let overlays = networks.filter(|network| network.is_overlay());
        let cause = overlays.clone().find_map(|network| network.unshared_feature(mix.uses_esp()));
        let encryption = overlays.clone().any(|network| network.is_encrypted());
        match cause {
            None if overlays.clone().next().is_none() => Self::Nothing,
            None => Self::Shared { encryption },
            Some(cause) if mix.has_stock_manager => Self::StockEngine(cause),
            Some(cause) => Self::DataPath {
                cause,
                ipv6: overlays.clone().any(|network| network.has_ipv6()),
                encryption,
            },
        }
    }

    pub(crate) fn check(self, node: &Node) -> Result<(), Refusal> {
        let (ipv6, encryption) = match (self, node.is_stock_engine()) {
            (Self::Nothing, _) | (Self::Shared { .. } | Self::StockEngine(_), true) => {
                return Ok(());
            }
            (Self::StockEngine(cause), false) => {
                return Err(unshared(cause, "the swarm has a manager with Docker Engine"));
            }
            (Self::DataPath { cause: cause @ Feature::Encryption, .. }, true) => {
                return Err(unshared(
                    cause,
                    "Docker Engine, with which no other node's kernel can speak ESP",
                ));
            }
            (Self::DataPath { cause, .. }, true) => {
                return Err(unshared(cause, "Docker Engine"));
            }
            (Self::DataPath { ipv6, encryption, .. }, false) => (ipv6, encryption),
            // A stock manager that forwards a node's session drops its data path. The gossip alone serves that node.
            (Self::Shared { .. }, false) if node.data_path().is_none() && has_driver(node) => {
                return Ok(());
            }
            (Self::Shared { encryption }, false) => (false, encryption),
        };
        let path = node
            .data_path()
            .ok_or_else(|| Refusal::Lacks(OVERLAY_NETWORKS, "older version".into()))?;
        let features = [
            (true, OVERLAY_NETWORKS, &path.overlay_error),
            (ipv6, Feature::Ipv6.name(), &path.ipv6_error),
            (encryption, Feature::Encryption.name(), &path.encryption_error),
            (
                self == Self::Shared { encryption: true },
                Feature::Encryption.name(),
                &path.esp_error,
            ),
        ];
        match features.into_iter().find(|(is_needed, _, error)| *is_needed && !error.is_empty()) {
            Some((_, feature, error)) => Err(Refusal::Lacks(feature, error.clone())),
            None => Ok(()),
        }
    }
}

fn has_driver(node: &Node) -> bool {
    let engine = node.description.as_ref().and_then(|description| description.engine.as_ref());
    engine.is_some_and(|engine| engine.plugins.iter().any(|plugin| plugin.name == OVERLAY))
}

fn unshared(cause: Feature, reason: &str) -> Refusal {
    Refusal::Lacks(cause.name(), reason.to_owned())
}

/// Why a node cannot join the overlay networks of a task; `None` if it can.
pub fn overlay_refusal(tables: &Tables, task: &Task, node: &Node) -> Option<String> {
    let needs = OverlayNeeds::of(task, Mix::of_swarm(tables));
    needs.check(node).err().map(|refusal| refusal.text_for("this node"))
}

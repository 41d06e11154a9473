//! Which nodes can take a task with overlay networks.
//!
//! Our nodes learn the endpoints from our managers, and stock engines learn them by a gossip that needs a stock manager.
//! The two kinds cannot reach each other, so the managers decide which kind gets the tasks.

use swarm_proto::v1::{Node, Task};
use swarm_store::Tables;

use crate::refusal::Refusal;

/// What the overlay networks of a task need from its node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OverlayNeeds {
    /// The task has no overlay network.
    #[default]
    Nothing,
    /// A stock engine, because the swarm has a stock manager.
    Gossip,
    /// One of our nodes, with these features.
    DataPath { ipv6: bool, encryption: bool },
}

impl OverlayNeeds {
    pub(crate) fn of(task: &Task, has_stock_manager: bool) -> Self {
        let networks = task.networks.iter().filter_map(|attachment| attachment.network.as_deref());
        let overlays = networks.filter(|network| network.is_overlay());
        match overlays.clone().next() {
            None => Self::Nothing,
            Some(_) if has_stock_manager => Self::Gossip,
            Some(_) => Self::DataPath {
                ipv6: overlays.clone().any(|network| network.has_ipv6()),
                encryption: overlays.clone().any(|network| network.is_encrypted()),
            },
        }
    }

    pub(crate) fn check(self, node: &Node) -> Result<(), Refusal> {
        let (ipv6, encryption) = match self {
            Self::Nothing => return Ok(()),
            Self::Gossip if node.is_stock_engine() => return Ok(()),
            Self::Gossip => return Err(Refusal::StockManager),
            Self::DataPath { ipv6, encryption } => (ipv6, encryption),
        };
        let Some(path) = node.data_path() else {
            return Err(if node.is_stock_engine() {
                Refusal::StockEngine
            } else {
                Refusal::Outdated
            });
        };
        let features = [
            (true, "overlay networks", &path.overlay_error),
            (ipv6, "overlay networks with IPv6", &path.ipv6_error),
            (encryption, "encrypted networks", &path.encryption_error),
        ];
        match features.into_iter().find(|(is_needed, _, error)| *is_needed && !error.is_empty()) {
            Some((_, feature, error)) => Err(Refusal::Lacks(feature, error.clone())),
            None => Ok(()),
        }
    }
}

/// Whether any manager is a stock engine.
pub(crate) fn has_stock_manager(tables: &Tables) -> bool {
    tables.iter::<Node>().any(|node| node.is_stock_manager())
}

/// Why a node cannot join the overlay networks of a task; `None` if it can.
pub fn overlay_refusal(tables: &Tables, task: &Task, node: &Node) -> Option<String> {
    let needs = OverlayNeeds::of(task, has_stock_manager(tables));
    needs.check(node).err().map(|refusal| refusal.text_for("this node"))
}

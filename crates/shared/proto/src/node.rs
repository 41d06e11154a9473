//! Reads what kind of engine a node is, which decides what it can do on overlay networks.

use std::net::IpAddr;

use crate::v1::node_status::Absence;
use crate::v1::{DataPath, Node, NodeRole};

impl Node {
    /// What the node can do for overlay networks; `None` if it does not follow the managers' endpoints.
    pub fn data_path(&self) -> Option<&DataPath> {
        self.description.as_ref()?.data_path.as_deref()
    }

    /// The address at which other nodes reach its tunnels; empty if none is known.
    pub fn tunnel_address(&self) -> &str {
        let own = self.data_path().map(|path| &path.address);
        let own = own.filter(|address| address.parse::<IpAddr>().is_ok());
        own.or(self.status.as_ref().map(|status| &status.addr)).map_or("", String::as_str)
    }

    /// Whether the node is a stock Docker Engine. A node that has not described itself yet is not.
    pub fn is_stock_engine(&self) -> bool {
        self.description.is_some()
            && self.data_path().is_none()
            && !self.status.as_ref().is_some_and(|status| status.swift)
    }

    /// What the node has announced since it last registered.
    pub fn absence(&self) -> Absence {
        self.status.as_ref().map_or(Absence::None, |status| status.absence())
    }

    /// Whether the node is a manager, or is about to become one.
    pub fn may_lead(&self) -> bool {
        self.role() == NodeRole::Manager
            || self.spec.as_ref().is_some_and(|spec| spec.desired_role() == NodeRole::Manager)
    }

    /// Whether the node is a stock engine that may lead. While a swarm has one, its overlay networks use Docker's
    /// gossip.
    pub fn is_stock_manager(&self) -> bool {
        self.may_lead() && self.is_stock_engine()
    }
}

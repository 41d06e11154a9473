//! Reads a node: its state, what it has said of itself, and what kind of engine it is.

use std::time::Duration;

use std::net::IpAddr;

use crate::v1::disk_report::Level;
use crate::v1::node_spec::Availability;
use crate::v1::node_status::{Absence, State};
use crate::v1::{
    Annotations, DataPath, DiskReport, NetworkAttachment, Node, NodeDescription, NodeRole,
    Resources, TaskPolicy,
};

impl NodeDescription {
    /// Sets the report, and the flag that the API shows.
    pub fn set_disk(&mut self, disk: Option<DiskReport>) {
        self.is_disk_nearly_full =
            disk.as_ref().is_some_and(|disk| disk.level() >= Level::NearlyFull);
        self.disk = disk.map(Box::new);
    }

    /// How full the disk is.
    pub fn disk_level(&self) -> Level {
        self.disk.as_ref().map_or(Level::Roomy, |disk| disk.level())
    }
}

impl Node {
    /// How full the node's disk is, as far as the node has told.
    pub fn disk_level(&self) -> Level {
        self.description.as_ref().map_or(Level::Roomy, NodeDescription::disk_level)
    }

    /// What the leader knows of the node's heartbeats.
    pub fn state(&self) -> State {
        self.status.as_ref().map_or(State::Unknown, |status| status.state())
    }

    /// Whether the leader has given the node up. A node in the state UNKNOWN is not down.
    pub fn is_down(&self) -> bool {
        self.state() == State::Down
    }

    /// The round trip between the node and the leader when the node last registered; zero if that is not known.
    pub fn round_trip(&self) -> Duration {
        Duration::from_millis(self.status.as_ref().map_or(0, |status| status.round_trip_ms).into())
    }

    /// Whether the operator lets the node get and keep tasks.
    pub fn availability(&self) -> Availability {
        self.spec.as_ref().map_or(Availability::Active, |spec| spec.availability())
    }

    /// The name and the labels that the operator has given the node.
    pub fn annotations(&self) -> Option<&Annotations> {
        self.spec.as_ref()?.annotations.as_ref()
    }

    /// The address from which the node has registered; empty if it never has.
    pub fn address(&self) -> &str {
        self.status.as_ref().map_or("", |status| &status.addr)
    }

    /// The node's host name; empty if the node has not described itself yet.
    pub fn hostname(&self) -> &str {
        self.description.as_ref().map_or("", |description| &description.hostname)
    }

    /// The resources that the node has in total.
    pub fn resources(&self) -> Option<&Resources> {
        self.description.as_ref()?.resources.as_ref()
    }

    /// What the node allows in tasks; `None` for a stock engine.
    pub fn task_policy(&self) -> Option<&TaskPolicy> {
        self.description.as_ref()?.task_policy.as_deref()
    }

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

    /// Whether this node of ours can share encrypted networks with stock engines.
    pub fn has_esp(&self) -> bool {
        self.data_path().is_some_and(|path| path.esp_error.is_empty())
    }

    /// The node's own place on the ingress network, if it has one.
    pub fn ingress_attachment(&self) -> Option<&NetworkAttachment> {
        self.attachments.iter().find(|it| it.network.as_ref().is_some_and(|it| it.is_ingress()))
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

    /// Whether the node is a stock engine that may lead.
    pub fn is_stock_manager(&self) -> bool {
        self.may_lead() && self.is_stock_engine()
    }
}

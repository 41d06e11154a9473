//! A node's level: the one number that says what its version can do.
//!
//! Version 0.4.0 has a flag for each ability instead. This module alone knows those flags: it derives a level from them,
//! and sets them for the managers of that version. What a feature needs is in `task_rules::level`.

#![expect(deprecated, reason = "the flags of 0.4.0")]

use crate::v1::{IssueNodeCertificateRequest, Node, NodeDescription};

/// What a node can do. A higher level includes all lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeLevel(u32);

impl NodeLevel {
    /// Docker Engine, and any node that has told nothing of itself.
    pub const DOCKER: Self = Self(0);
    /// Version 0.3.0 or an earlier one.
    pub const V0_3: Self = Self(3);
    /// Version 0.4.0.
    pub const V0_4: Self = Self(4);
    /// The version after 0.4.0, which is the first to state its level.
    pub const V0_5: Self = Self(5);

    /// The level of this executable.
    pub const CURRENT: Self = Self::V0_5;
    /// The lowest level of our nodes that this executable runs beside.
    pub const OLDEST_PEER: Self = Self::V0_4;

    /// Whether this is a version of ours that no longer runs beside this executable.
    pub fn is_retired(self) -> bool {
        Self::DOCKER < self && self < Self::OLDEST_PEER
    }
}

impl NodeDescription {
    /// States this executable's level. The description must be complete otherwise.
    pub fn state_level(&mut self) {
        self.level = NodeLevel::CURRENT.0;
        // The flags are stored too, since a manager of 0.4.0 may be the next leader.
        if let Some(path) = &mut self.data_path {
            path.gossips = true;
        }
        let policy = self.task_policy.get_or_insert_default();
        policy.shares_images = true;
        policy.tracks_volumes = true;
        policy.delays_stops = true;
        policy.completes_lookups = true;
        policy.confines_names = true;
        policy.routes_http = true;
        policy.backs_up = true;
        policy.prepares_folders = true;
        policy.shares_namespaces = true;
        policy.publishes_on_loopback = true;
        policy.runs_one_offs = true;
        policy.manages_copies = true;
        policy.applies_route_options = true;
        policy.keeps_standbys = true;
        policy.selects_primaries = true;
    }

    /// The level that the node has stated, or else the one that its flags show.
    pub fn node_level(&self) -> NodeLevel {
        match &self.task_policy {
            _ if self.level != 0 => NodeLevel(self.level),
            Some(policy) if policy.selects_primaries => NodeLevel::V0_4,
            Some(_) => NodeLevel::V0_3,
            None => NodeLevel::DOCKER,
        }
    }
}

impl IssueNodeCertificateRequest {
    /// States this executable's level.
    pub fn state_level(&mut self) {
        self.level = NodeLevel::CURRENT.0;
        self.serves_endpoints = true;
    }

    /// The level of the node that joins. Version 0.3.0 sends the same as 0.4.0, so only its registration shows it.
    pub fn node_level(&self) -> NodeLevel {
        match self.level {
            0 if self.serves_endpoints => NodeLevel::V0_4,
            stated => NodeLevel(stated),
        }
    }
}

impl Node {
    /// The node's level when it last registered.
    pub fn level(&self) -> NodeLevel {
        self.description.as_ref().map_or(NodeLevel::DOCKER, NodeDescription::node_level)
    }

    /// Whether the node has described itself as one of ours. It then does all that [`NodeLevel::OLDEST_PEER`] does, even
    /// if its record is from a retired version: it gets no session, and so no orders, until it is upgraded.
    pub fn is_ours(&self) -> bool {
        self.level() > NodeLevel::DOCKER
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::v1::TaskPolicy;

    fn ours() -> NodeDescription {
        let mut description =
            NodeDescription { data_path: Some(Box::default()), ..Default::default() };
        description.state_level();
        description
    }

    #[test]
    fn a_description_has_the_stated_level_or_that_of_its_flags() {
        let policy = TaskPolicy { backs_up: true, routes_http: true, ..TaskPolicy::default() };
        let of_0_3 = NodeDescription { task_policy: Some(policy.into()), ..Default::default() };
        for (case, description, expected, is_retired) in [
            ("Docker Engine", NodeDescription::default(), NodeLevel::DOCKER, false),
            ("0.3.0", of_0_3, NodeLevel::V0_3, true),
            ("as 0.4.0 stores it", NodeDescription { level: 0, ..ours() }, NodeLevel::V0_4, false),
            ("this version", ours(), NodeLevel::CURRENT, false),
            (
                "a later one",
                NodeDescription { level: 99, ..Default::default() },
                NodeLevel(99),
                false,
            ),
        ] {
            let level = description.node_level();
            assert_eq!((level, level.is_retired()), (expected, is_retired), "{case}");
        }
    }

    #[test]
    fn a_join_has_the_stated_level_or_that_of_its_flag() {
        let mut ours = IssueNodeCertificateRequest::default();
        assert_eq!(ours.node_level(), NodeLevel::DOCKER);
        ours.state_level();
        assert_eq!(ours.node_level(), NodeLevel::CURRENT);
        assert_eq!(IssueNodeCertificateRequest { level: 0, ..ours }.node_level(), NodeLevel::V0_4);
    }

    #[test]
    fn a_manager_of_0_4_0_finds_all_its_flags() {
        let mut expected = Vec::new();
        for number in (3..=5).chain(7..=13).chain(20..=24) {
            prost::encoding::bool::encode(number, &true, &mut expected);
        }
        let description = ours();
        assert_eq!(description.task_policy.expect("set").encode_to_vec(), expected);
        assert!(description.data_path.expect("set").gossips);
    }
}

//! The protocol: SwarmKit's messages and services, etcd's Raft messages, and the channel type that clients are built
//! on.
//!
//! Everything here is generated from `proto/*.proto`, except for the few helpers that every crate needs: identifiers,
//! timestamps, the type-erased [`Channel`], the gRPC codec and [`SharedMessage`] messages. `task`, `node`, `service` and
//! `network` give those objects their accessors. Field numbers are SwarmKit's; our own fields start at 15001, and
//! SwarmKit's decoders skip them. Mirrors SwarmKit's package `api`.

pub mod builds;
pub mod channel;
pub mod codec;
mod history_event;
pub mod id;
mod level;
pub mod link;
pub mod network;
mod node;
pub mod order;
pub mod phrase;
mod reason;
mod release;
mod release_json;
pub mod report;
mod service;
pub mod shared;
pub mod stack;
mod task;
pub mod timestamp;
pub mod traffic;

pub use channel::Channel;
pub use level::NodeLevel;
pub use phrase::Phrase;
pub use shared::SharedMessage;
pub use v1::task_reason::{Circumstance, Kind as ReasonKind};

#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::allow_attributes_without_reason,
    reason = "generated from the .proto files, which carry the documentation"
)]
mod docker {
    pub mod swarmkit {
        pub mod v1 {
            tonic::include_proto!("docker.swarmkit.v1");
        }
    }
}

/// SwarmKit's protocol, package `docker.swarmkit.v1`.
pub use docker::swarmkit::v1;

#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::allow_attributes_without_reason,
    reason = "generated from the .proto files, which carry the documentation"
)]
mod swarm {
    pub mod v1 {
        tonic::include_proto!("swarm.v1");
    }
    pub mod absences {
        tonic::include_proto!("swarm.absences.v1");
    }
    pub mod alerts {
        tonic::include_proto!("swarm.alerts.v1");
    }
    pub mod copies {
        pub mod v1 {
            tonic::include_proto!("swarm.copies.v1");
        }
    }
    pub mod history {
        tonic::include_proto!("swarm.history.v1");
    }
    pub mod resources {
        pub mod v1 {
            tonic::include_proto!("swarm.resources.v1");
        }
    }
    pub mod standby {
        pub mod v1 {
            tonic::include_proto!("swarm.standby.v1");
        }
    }
    pub mod users {
        tonic::include_proto!("swarm.users.v1");
    }
    pub mod images {
        tonic::include_proto!("swarm.images.v1");
    }
    pub mod liveness {
        tonic::include_proto!("swarm.liveness.v1");
    }
    pub mod load {
        tonic::include_proto!("swarm.load.v1");

        /// Nodes measure the tasks that have this label in their `service_annotations`.
        pub const MEASURED_LABEL: &str = "swarm.scale.max";
        /// With this label they also count connections.
        pub const REQUESTS_LABEL: &str = "swarm.scale.requests";
        /// How often they report. A scale-out needs three reports, and must not take longer than 15 s.
        pub const REPORT_INTERVAL: std::time::Duration = std::time::Duration::from_secs(2);
    }
    pub mod proxy {
        pub mod v1 {
            tonic::include_proto!("swarm.proxy.v1");
        }
    }
    pub mod releases {
        pub mod v1 {
            tonic::include_proto!("swarm.releases.v1");
        }
    }
    pub mod reports {
        pub mod v1 {
            tonic::include_proto!("swarm.reports.v1");
        }
    }
    pub mod repository {
        pub mod v1 {
            tonic::include_proto!("swarm.repository.v1");
        }
    }
    pub mod tunnels {
        pub mod v1 {
            tonic::include_proto!("swarm.tunnels.v1");
        }
    }
}

/// Our own protocol for overlay networks, package `swarm.v1`.
pub use swarm::v1 as endpoints;

/// Our own protocol for nodes that are about to go away, package `swarm.absences.v1`.
pub use swarm::absences;

/// Our own protocol for the receivers of alerts, package `swarm.alerts.v1`.
pub use swarm::alerts;

/// Our own protocol for the copies of slots' data, package `swarm.copies.v1`.
pub use swarm::copies::v1 as copies;

/// Our own protocol for images that go from node to node, package `swarm.images.v1`.
pub use swarm::images;

/// Our own protocol for what has happened in a swarm, package `swarm.history.v1`.
pub mod history {
    pub use crate::history_event::EventKind;
    pub use crate::swarm::history::*;
}

/// The troubled resources in a node's report, package `swarm.resources.v1`.
pub use swarm::resources::v1 as resources;

/// Our own protocol for standby copies and their leases, package `swarm.standby.v1`.
pub use swarm::standby::v1 as standby;

/// Our own protocol for users and the audit log, package `swarm.users.v1`.
pub use swarm::users;

/// What nodes tell each other of their tasks, package `swarm.liveness.v1`.
pub use swarm::liveness;

/// Our own protocol for the load of tasks, package `swarm.load.v1`.
pub use swarm::load;

/// Our own protocol for the HTTP proxy, package `swarm.proxy.v1`.
pub use swarm::proxy::v1 as proxy;

/// Our own protocol for the releases of stacks, package `swarm.releases.v1`.
pub use swarm::releases::v1 as releases;

/// Our own protocol for what nodes see, package `swarm.reports.v1`.
pub use swarm::reports::v1 as reports;

/// Our own protocol for the repository of backups, package `swarm.repository.v1`.
pub use swarm::repository::v1 as repository;

/// Our own protocol for connections to tasks on other nodes, package `swarm.tunnels.v1`.
pub use swarm::tunnels::v1 as tunnels;

/// The messages of etcd's Raft, package `raftpb`.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::allow_attributes_without_reason,
    reason = "generated from the .proto files, which carry the documentation"
)]
pub mod raftpb {
    tonic::include_proto!("raftpb");
}

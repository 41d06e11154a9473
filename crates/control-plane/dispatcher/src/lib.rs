//! The dispatcher, which agents connect to while this manager leads: sessions, heartbeats, assignments, task
//! statuses, and the endpoints of overlay networks.
//!
//! ```text
//!   gRPC call ──> service ──> Core::step(now, Event) ──> Command ──> hub (streams), writer (store)
//!   store commit ──> leadership ──> hub wakes the node's streams ──> each compares the tables with what it sent
//!   store commit ──> publishing ──> Publisher ──> frames of endpoints, and the tasks that may not stop yet
//! ```
//!
//! Mirrors SwarmKit's `manager/dispatcher`, field for field, so that stock engines can use it. Replacing the tasks of
//! dead nodes is left to swarm-orchestrator, which sees the node's state DOWN, and logs to swarm-manager.
//!
//! # When a node is dead
//!
//! SwarmKit gives every agent three heartbeat periods of 5 s, so a dead worker's tasks are replaced after 16 s. Here:
//!
//! - Our own agents identify themselves (metadata [`AGENT`](swarm_base::header::AGENT) on `Session`). They send a heartbeat every half
//!   second, and are dead after 3 s of silence. Their heartbeats use UDP (crate `heartbeat`), and a silent node is
//!   probed before it is declared dead. Beyond 500 nodes the period grows, up to half of the timeout, to limit the
//!   load on the manager. If the cluster's period is longer than the default of 5 s, period and timeout grow with it.
//!   If three of the cluster's periods are shorter than 3 s, the timeout is shorter too. Stock engines use the
//!   cluster's period, spread by half a second, and are dead after three of them.
//! - These times are for a local network. A node's timeout is longer by ten of its round trips
//!   ([`allowance`](swarm_heartbeat::allowance)), which the kernel measures when the node connects, and the node from
//!   then on with its datagrams. The store keeps the first value for the next leader, which takes every node for as
//!   distant as the farthest until that node has registered.
//! - The time in which a node waits for the answer to its registration does not count.
//! - Datagrams alone keep a node alive for 15 s. Without a connection it would be ready, but get no tasks. Each
//!   further node in that state adds 0.1 s for all of them, since the leader itself may be too busy to read their calls.
//! - When a session stream ends, the node becomes *suspect*, whichever agent it runs: the kernel closes the connections
//!   of a killed daemon at once. The node is dead after 3 s without a new session or a heartbeat. A daemon that
//!   restarts within that time keeps all its tasks. So does one that only lost its connection, since agents reconnect
//!   in milliseconds.
//! - A daemon that ends in an orderly way announces it, and its node then has 25 s to register again, also with a new
//!   leader. A machine that shuts down is dead as soon as it says that its tasks have stopped.
//! - If the manager itself was stalled for over a second, no node is declared dead because of it: all get another 3 s.
//! - If several other nodes all fall silent at once without closing a connection, this manager is probably isolated. No
//!   node is declared dead before SwarmKit's 15 s, unless another node is heard again.
//! - A registration that the rate limit refuses still proves that the node is alive.
//! - When a manager becomes leader, every node is *unknown* and gets time to find it: 3 s for our own agents, which
//!   look for a new leader after a second of silence, and twice SwarmKit's timeout for others. Large clusters get more
//!   time, and no node is declared dead while others are still registering.
//! - A machine that presents the certificate of a node that runs on another one is refused (see `clones`), and does not
//!   count as a sign of life.
//! - A node of a retired version gets no session. It stays *unknown* while it keeps asking, and for 25 s after that.
//!
//! Nodes that are down are remembered for 24 hours. Then their unfinished tasks become ORPHANED.
//!
//! # Modules
//!
//! | modules | what they do |
//! |---|---|
//! | `core`, `clones` | decide which nodes are alive, and tell a cloned machine from a restarted node |
//! | `assignments`, `affected_nodes` | compute what a node must be told, and which nodes a commit concerns |
//! | `leadership`, `heartbeats` | run one term of the leader, and connect that term to the crate `heartbeat` |
//! | `absences_service` | stores an announced restart or shutdown in the node's status, where the scheduler, the publisher and the next leader find it |
//! | `endpoints`, `publishing`, `endpoints_service` | the pure core, the driver and the gRPC service that publish endpoints. The first commit after a pause is published at once, and later commits together. |
//! | `check` | serves `swarm network check` |

mod absences_service;
mod affected_nodes;
mod assignments;
mod batch;
mod caller;
mod check;
mod clones;
mod config;
mod core;
mod current_term;
mod endpoints;
mod endpoints_service;
mod error;
mod heartbeats;
mod hub;
mod leadership;
mod messages;
mod node_reports;
mod publishing;
mod reports_service;
mod seen_address;
mod service;
mod stream;
mod writer;

pub use crate::core::{Command, Core, Event, KnownNode, NodeDistance, Registration, StreamId};
pub use affected_nodes::AffectedNodes;
pub use assignments::AssignmentSet;
pub use batch::{Batch, NodeUpdate};
pub use caller::{authorizer, standing};
pub use config::{Config, Timing};
pub use current_term::CurrentTerm;
pub use endpoints::peer;
pub use endpoints::{
    ACKNOWLEDGEMENT_WAIT_MAX, Cursor, EncodedFrame, HeldTasks, Publisher, Wakeups,
};
pub use endpoints_service::EndpointsService;
pub use error::SessionError;
pub use leadership::Peers;
pub use messages::Sequence;
pub use seen_address::seen_address;
pub use service::Dispatcher;
pub use stream::{Messages, Waiting, channel};

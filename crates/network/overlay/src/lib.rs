//! A node's part of overlay networks: tunnels, routes, virtual IPs, ingress ports and names.
//!
//! ```text
//! frames from the managers ──> View ──> plan ──> entries ──> kernel (routes, neighbours, nftables elements)
//! containers that attach ────> Locals ──┤  └───> records ──> DNS server
//! probes and answers ──> Suspensions ───┘
//! ```
//!
//! Each network has a *router* on each node that needs it: a network namespace with VXLAN devices and one link to
//! each container. Its packet rules never change; only the elements of their maps do. `view`, `liveness` and `plan` are pure.
//! `docs/decisions/0005-overlay-networks.md` describes the path of a packet.
//!
//! | modules | what they do |
//! |---|---|
//! | `overlays` | the handle [`Overlays`]: the agent passes it the managers' frames, and the engine attaches containers |
//! | `view` | keeps the result of all frames, and knows which parts of a network a frame has outdated |
//! | `plan` | computes the routes, neighbours, elements of sets and DNS records of each part, and the packet rules |
//! | `liveness`, `suspensions` | decide which nodes don't answer, and which tasks have ended according to their nodes (decision 7) |
//! | `links`, `path_mtu` | decide which links to other nodes are encrypted, switch them, and measure their MTU (decision 21) |
//! | `own_routing` | decides what a container needs after it has changed its own addresses or routes |
//! | `probe`, `path_check`, `stock_check` | the frames that routers exchange, and the probes and pings of `swarm network check` |
//! | `kernel` | sets up routers, links to containers, the host's side of ingress, the filter of VXLAN, WireGuard and ESP |
//! | `state` | makes the kernel follow the plan, retries networks that failed, and compares both for `swarm network check` |
//! | `journal`, `local` | the files from which the next daemon continues |

mod definition;
mod error;
mod journal;
mod kernel;
mod links;
mod liveness;
mod local;
mod node_number;
mod overlays;
mod own_routing;
mod path_check;
mod path_mtu;
mod plan;
mod probe;
mod shared;
mod state;
mod stock_check;
mod summary;
mod suspensions;
mod view;

pub use error::Error;
pub use kernel::support::Support;
pub use overlays::Overlays;
pub use path_check::PathReport;
pub use plan::published_mac;
pub use state::symptoms::Symptoms;
pub use summary::{ServiceSummary, Summary, TaskSummary};

/// The result of every operation in this crate.
pub type Result<T> = std::result::Result<T, Error>;

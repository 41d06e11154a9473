//! The allocator: gives networks, services, tasks and nodes what they need on overlay networks.
//!
//! ```text
//! a new network ──────────────────► network::allocate ──► subnets, gateways, VXLAN IDs
//! services, tasks, nodes (changes) ──► Allocator ───────► virtual IPs, ingress ports, tasks NEW → PENDING, node numbers
//! ```
//!
//! The control service allocates a network in the transaction that creates it, so that it can refuse the request.
//! Everything else is the work of the control loop. Nothing is stored apart from the objects themselves: what is in use
//! follows from the tables. Pure: no I/O, no clock. Mirrors SwarmKit's package `manager/allocator`.
//!
//! | modules | what they do |
//! |---|---|
//! | `endpoint`, `ports` | give services their virtual IPs and published ports |
//! | `task`, `attachment` | give tasks and attached containers their addresses, with copies of their networks |
//! | `numbers` | gives nodes their numbers |
//! | `stock` | gives stock engines their addresses, and puts a notice on their tasks when no stock manager is left |
//! | `addresses`, `holdings`, `pool` | count what the stored objects hold, and hand out the rest in turn |
//! | `reuse` | decides when a released address is free again. The dispatcher reports what the nodes have applied (`Store::note_followed`), and the driver passes that version in (`ControlLoop::observe_followers`). |
//! | [`fixed_address`] | decides whether a service may have one address for all of its tasks. Only a task and its successor ever share an address. |
//! | `waiting` | keeps what could not be allocated until the cause changes. A waiting task has the reason in its status. |

mod addresses;
mod allocator;
mod attachment;
mod endpoint;
pub mod fixed_address;
mod holdings;
pub mod network;
mod numbers;
mod pool;
mod ports;
mod ranges;
mod reuse;
mod stock;
mod task;
mod waiting;

#[cfg(test)]
mod tests;

pub use allocator::Allocator;
pub use attachment::{publishes_on_ingress, requested_networks};

use swarm_store::ControlLoop;

/// The control loops of this crate, in the order in which a driver runs them.
pub fn control_loops() -> Vec<Box<dyn ControlLoop>> {
    vec![Box::new(Allocator::default())]
}

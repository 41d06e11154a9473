//! The networks of this node: `bridge`, `host`, `none`, user-defined bridges, macvlan and ipvlan networks, and overlay networks.
//!
//! [`Networks`] has the operations, one file each.
//! Names are unique, and containers refer to networks by name. How a container joins one is in `networking`.

mod addressing;
mod adopt;
mod config_only;
mod create;
mod definition;
mod gateway_bridge;
mod inspect;
mod lan_options;
mod networks;
mod options;
mod overlay;
mod remove;
mod store;

pub(crate) use addressing::parse_optional;
pub use adopt::StoredNetworks;
pub use create::{check_name, check_request};
pub use definition::BRIDGE;
pub use definition::is_predefined;
pub(crate) use definition::{HOST, NONE};
pub(crate) use networks::NetworkUsers;
pub use networks::Networks;
pub(crate) use options::check_interface_name;
pub(crate) use overlay::SHORT_ID;
pub(crate) use store::Network;
pub(crate) use swarm_proto::network::GATEWAY_BRIDGE;

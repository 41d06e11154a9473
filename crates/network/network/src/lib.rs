//! A node's configuration of the kernel's network: namespaces, links, addresses, bridges and their rules.
//!
//! [`netns`] creates a container's namespace, and [`Bridge`] connects it and publishes its ports. [`hosts`] and
//! [`resolv`] generate the two files that name resolution in a container starts from. [`addresses`] and [`advertise`]
//! find the address at which other nodes reach this one.
//!
//! Links, addresses and routes are managed through netlink ([`netlink`]), packet rules through scripts for the `nft`
//! command ([`nft`]). [`ipam`] and [`ports`] choose a container's address and ports, but configure nothing, and
//! [`port_use`] tells whether a program has a port. A process per container copies the traffic of ports published on IPv6
//! ([`proxy`]), and one per node that of ingress ports ([`relay`]). [`ipv6`] tells whether the host reaches others over IPv6.
//! The crate `overlay` builds networks that span nodes from the same parts. [`sidecar`] connects the daemon to the node's
//! processes.
//!
//! `lan` attaches containers with macvlan and ipvlan links, and `firewall` protects our interfaces from other firewalls.
//! All our bridges are in one link group, by which the rules of each bridge keep the other bridges out.
//!
//! The firewall's thread wakes on notifications from nftables, and polls iptables-legacy. The thread runs no program
//! while the rules are right, and deletes only our own rules and jumps to `DOCKER-USER`. A jump to the user's rules
//! precedes our accept rules, from the same transaction on.

pub mod addresses;
pub mod advertise;
mod bridge;
pub mod conntrack;
mod error;
pub mod firewall;
pub mod hosts;
pub mod ipam;
pub mod ipv6;
mod lan;
pub mod leftovers;
pub mod mac;
pub mod netlink;
pub mod netns;
mod nfnetlink;
pub mod nft;
pub mod packet;
pub mod port_use;
pub mod ports;
pub mod proxy;
pub mod relay;
pub mod resolv;
pub mod routes;
pub mod sidecar;
pub mod subnet;
pub mod sysctl;
pub mod tickle;

pub use bridge::{
    AttachRequest, Attachment, Bridge, BridgeConfig, DirectAccess, GatewayMode, Ipv6Attachment,
    free_subnet, new_endpoint_id,
};
pub use error::Error;
pub use lan::{Lan, LanConfig};
pub use mac::MacAddress;
pub use ports::{HostPort, PortMapping, PortRequest, Protocol};

/// The result of every operation in this crate.
pub type Result<T> = std::result::Result<T, Error>;

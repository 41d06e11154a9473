//! Changes and reads the kernel. Every call blocks, most for much less than a millisecond.

pub(crate) mod container;
pub(crate) mod encryption;
pub(crate) mod esp;
pub(crate) mod faults;
mod flows;
pub(crate) mod host;
mod nat_address;
pub(crate) mod router;
pub(crate) mod router_setup;
pub(crate) mod sockets;
pub(crate) mod support;
pub(crate) mod tunnel;
pub(crate) mod vxlan_filter;

use swarm_network::MacAddress;

/// The Ethernet address of a router's end of every link to a container.
const GATEWAY_MAC: MacAddress = MacAddress([0x02, 0x53, 0x57, 0xff, 0, 1]);

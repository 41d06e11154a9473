//! A small blocking client for the kernel's route netlink, in the network namespace of the thread that opened it.
//!
//! Each request gets its response in well under a millisecond, so there is no event loop. Callers on an async runtime
//! do all of their work in one blocking task. The messages are those of the `rtnetlink` crate.

mod changes;
mod connection;
mod ipsec;
mod lan_links;
mod routing;
mod virtual_links;

use std::fmt::Display;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::RawFd;

use ipnet::{Ipv4Net, Ipv6Net};
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::RouteNetlinkMessage as Message;
use rtnetlink::packet_route::address::{AddressHeaderFlags, AddressMessage};
use rtnetlink::packet_route::link::{
    AfSpecInet, AfSpecUnspec, InetDevConf, InfoData, InfoVeth, LinkAttribute, LinkFlags, LinkInfo,
    LinkMessage,
};
use rtnetlink::packet_route::route::RouteMessage;
use rtnetlink::sys::protocols::NETLINK_ROUTE;
use rtnetlink::{
    AddressMessageBuilder, LinkBridge, LinkBridgePort, LinkMessageBuilder, LinkUnspec, LinkVeth,
    RouteMessageBuilder,
};

use self::connection::Connection;
use crate::{Error, MacAddress, Result};

pub use changes::RoutingChanges;
pub use connection::GenericNetlink;
pub use ipsec::{Association, AssociationId, Ipsec, UdpPolicy};
pub use lan_links::LanKind;
pub(crate) use routing::destination_v4;
pub use routing::{MAIN_TABLE, Neighbour, NeighbourTable, Route, Selector};
pub use virtual_links::{NewLink, Vxlan, delete_link_promptly, link_mtu};

/// The kernel's metric for IPv6 routes that name none.
const DEFAULT_METRIC_V6: u32 = 1024;

/// An open connection to the kernel.
#[derive(Debug)]
pub struct Netlink {
    connection: Connection,
}

/// A veth pair between a bridge here and a container's namespace.
#[derive(Debug)]
pub struct VethPair<'a> {
    /// The name of the end that stays here.
    pub name: &'a str,
    /// The bridge that this end becomes a port of.
    pub bridge_index: u32,
    /// The name of the end in the container.
    pub peer_name: &'a str,
    /// The container's Ethernet address.
    pub peer_mac: MacAddress,
    /// The container's network namespace.
    pub peer_netns: RawFd,
    /// The maximum packet size, for both ends.
    pub mtu: u32,
}

impl Netlink {
    /// Opens a connection for the calling thread's network namespace.
    pub fn open() -> Result<Self> {
        let connection =
            Connection::open(NETLINK_ROUTE).map_err(failed("open a netlink socket"))?;
        Ok(Self { connection })
    }

    /// Brings a link up.
    pub fn link_up(&mut self, index: u32) -> Result<()> {
        let message = LinkUnspec::new_with_index(index).up().build();
        self.change(Message::SetLink(message), 0, || format!("bring link {index} up"))
    }

    /// Makes a link announce its IPv4 addresses when it comes up. Unlike the sysctl `arp_notify`, this takes no longer
    /// on a machine with many namespaces.
    pub fn enable_arp_notify(&mut self, index: u32) -> Result<()> {
        let mut settings = InetDevConf::default();
        settings.arp_notify = 1;
        let ipv4 = AfSpecUnspec::Inet(vec![AfSpecInet::DevConfRequest(settings)]);
        let link = LinkUnspec::new_with_index(index);
        let message = link.append_extra_attribute(LinkAttribute::AfSpecUnspec(vec![ipv4])).build();
        self.change(Message::SetLink(message), 0, || format!("set arp_notify of link {index}"))
    }

    /// Puts a link into a group, which packet rules can match.
    pub fn set_link_group(&mut self, index: u32, group: u32) -> Result<()> {
        let message = LinkUnspec::new_with_index(index).link_group(group).build();
        self.change(Message::SetLink(message), 0, || format!("set the group of link {index}"))
    }

    /// The link with this name, if there is one.
    pub fn link_by_name(&mut self, name: &str) -> Result<Option<LinkMessage>> {
        self.link(LinkUnspec::new_with_name(name).build(), name)
    }

    /// The link with this index, if there is one.
    pub fn link_by_index(&mut self, index: u32) -> Result<Option<LinkMessage>> {
        self.link(LinkUnspec::new_with_index(index).build(), index)
    }

    fn link(&mut self, message: LinkMessage, name: impl Display) -> Result<Option<LinkMessage>> {
        match self.exchange(Message::GetLink(message), NLM_F_ACK) {
            Ok(answers) => Ok(answers.into_iter().find_map(as_link)),
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(None),
            Err(error) => Err(failed(format!("look up link {name}"))(error)),
        }
    }

    /// All links.
    pub fn links(&mut self) -> Result<Vec<LinkMessage>> {
        let answers = self.dump(Message::GetLink(LinkMessage::default()), "list links")?;
        Ok(answers.into_iter().filter_map(as_link).collect())
    }

    /// All addresses.
    pub fn addresses(&mut self) -> Result<Vec<AddressMessage>> {
        let answers =
            self.dump(Message::GetAddress(AddressMessage::default()), "list addresses")?;
        Ok(answers
            .into_iter()
            .filter_map(|answer| match answer {
                Message::NewAddress(address) => Some(address),
                _ => None,
            })
            .collect())
    }

    /// All IPv4 routes.
    pub fn routes_v4(&mut self) -> Result<Vec<RouteMessage>> {
        let message = RouteMessageBuilder::<Ipv4Addr>::new().build();
        let answers = self.dump(Message::GetRoute(message), "list routes")?;
        Ok(answers
            .into_iter()
            .filter_map(|answer| match answer {
                Message::NewRoute(route) => Some(route),
                _ => None,
            })
            .collect())
    }

    /// Creates a bridge that is up.
    pub fn add_bridge(&mut self, name: &str, mac: MacAddress, mtu: u32) -> Result<()> {
        let message = LinkBridge::new(name).address(mac.0.to_vec()).mtu(mtu).build();
        self.change(Message::NewLink(message), NLM_F_CREATE | NLM_F_EXCL, || {
            format!("create bridge {name}")
        })
    }

    /// Makes the IP packets that a bridge forwards pass the packet rules.
    pub fn filter_bridge(&mut self, name: &str) -> Result<()> {
        let message = LinkBridge::new(name).nf_call_iptables(true).nf_call_ip6tables(true).build();
        self.change(Message::NewLink(message), 0, || format!("filter the packets of bridge {name}"))
    }

    /// Creates a veth pair in one request: one end is up and a port of the bridge, the other is in the namespace. The
    /// other end can't be brought up before its peer exists, so the code that configures it in the namespace does that.
    pub fn add_veth(&mut self, pair: &VethPair<'_>) -> Result<()> {
        let peer = with_one_queue(LinkMessageBuilder::<LinkUnspec>::new())
            .name(pair.peer_name)
            .address(pair.peer_mac.0.to_vec())
            .mtu(pair.mtu)
            .setns_by_fd(pair.peer_netns)
            .build();
        let message =
            with_one_queue(LinkMessageBuilder::<LinkVeth>::new(pair.name, pair.peer_name))
                .set_info_data(InfoData::Veth(InfoVeth::Peer(peer)))
                .controller(pair.bridge_index)
                .mtu(pair.mtu)
                .up()
                .build();
        self.change(Message::NewLink(message), NLM_F_CREATE | NLM_F_EXCL, || {
            format!("create veth pair {}", pair.name)
        })
    }

    /// Configures a bridge port: whether frames may return through it, and whether it is isolated from other isolated
    /// ports.
    pub fn set_bridge_port(&mut self, index: u32, hairpin: bool, isolated: bool) -> Result<()> {
        let message = LinkBridgePort::new(index).hairpin(hairpin).isolated(isolated).build();
        self.change(Message::NewLink(message), 0, || format!("set up bridge port {index}"))
    }

    /// Deletes a link; returns `false` if there is none with this name.
    pub fn delete_link(&mut self, name: &str) -> Result<bool> {
        let message = LinkUnspec::new_with_name(name).build();
        match self.exchange(Message::DelLink(message), NLM_F_ACK) {
            Ok(_) => Ok(true),
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(false),
            Err(error) => Err(failed(format!("delete link {name}"))(error)),
        }
    }

    /// Adds an address to a link, unless the link already has it.
    pub fn add_address(&mut self, index: u32, address: Ipv4Net) -> Result<()> {
        // The builder adds the broadcast address, if the subnet has one.
        let message = AddressMessageBuilder::<Ipv4Addr>::new()
            .index(index)
            .address(address.addr(), address.prefix_len())
            .build();
        self.change(Message::NewAddress(message), NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add address {address} to link {index}")
        })
    }

    /// Adds an IPv6 address that is usable at once, without duplicate address detection.
    pub fn add_address_v6(&mut self, index: u32, address: Ipv6Net) -> Result<()> {
        let mut message = AddressMessageBuilder::<Ipv6Addr>::new()
            .index(index)
            .address(address.addr(), address.prefix_len())
            .build();
        message.header.flags = AddressHeaderFlags::Nodad;
        self.change(Message::NewAddress(message), NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add address {address} to link {index}")
        })
    }

    /// Removes an address from a link.
    pub fn delete_address(&mut self, index: u32, address: Ipv4Net) -> Result<()> {
        let message = AddressMessageBuilder::<Ipv4Addr>::new()
            .index(index)
            .address(address.addr(), address.prefix_len())
            .build();
        self.change(Message::DelAddress(message), 0, || {
            format!("delete address {address} from link {index}")
        })
    }

    /// Sets the default route to this gateway.
    pub fn add_default_route(&mut self, gateway: Ipv4Addr) -> Result<()> {
        let message = RouteMessageBuilder::<Ipv4Addr>::new().gateway(gateway).build();
        self.change(Message::NewRoute(message), NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add default route via {gateway}")
        })
    }

    /// Adds or replaces the default route for IPv6.
    pub fn add_default_route_v6(&mut self, index: u32, gateway: Ipv6Addr) -> Result<()> {
        let route = RouteMessageBuilder::<Ipv6Addr>::new().gateway(gateway).output_interface(index);
        let message = route.priority(DEFAULT_METRIC_V6).build();
        self.change(Message::NewRoute(message), NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add default route via {gateway}")
        })
    }

    fn change(
        &mut self,
        message: Message,
        flags: u16,
        operation: impl FnOnce() -> String,
    ) -> Result<()> {
        match self.exchange(message, NLM_F_ACK | flags) {
            Ok(_) => Ok(()),
            Err(error) => Err(failed(operation())(error)),
        }
    }

    /// Like `change`, but the error `harmless` means that there was nothing to do.
    fn change_unless(
        &mut self,
        harmless: i32,
        message: Message,
        flags: u16,
        operation: impl FnOnce() -> String,
    ) -> Result<()> {
        match self.change(message, flags, operation) {
            Err(Error::Netlink { source, .. }) if source.raw_os_error() == Some(harmless) => Ok(()),
            result => result,
        }
    }

    fn dump(&mut self, message: Message, operation: &'static str) -> Result<Vec<Message>> {
        self.exchange(message, NLM_F_DUMP).map_err(failed(operation))
    }

    fn exchange(&mut self, message: Message, flags: u16) -> io::Result<Vec<Message>> {
        self.connection.exchange(message, flags)
    }
}

/// A veth uses one queue. By default, the kernel first registers one for each processor, and then removes the others.
fn with_one_queue<T>(link: LinkMessageBuilder<T>) -> LinkMessageBuilder<T> {
    link.append_extra_attribute(LinkAttribute::NumTxQueues(1))
        .append_extra_attribute(LinkAttribute::NumRxQueues(1))
}

/// The name of a link.
pub fn link_name(link: &LinkMessage) -> Option<&str> {
    link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::IfName(name) => Some(name.as_str()),
        _ => None,
    })
}

/// The bridge or bond that a link is a port of.
pub fn link_controller(link: &LinkMessage) -> Option<u32> {
    link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::Controller(index) => Some(*index),
        _ => None,
    })
}

/// The type of a virtual link, as `ip -d link` shows it; none for a device.
pub fn link_kind(link: &LinkMessage) -> Option<String> {
    link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::LinkInfo(infos) => infos.iter().find_map(|info| match info {
            LinkInfo::Kind(kind) => Some(kind.to_string()),
            _ => None,
        }),
        _ => None,
    })
}

/// Whether a link is administratively up.
pub fn link_is_up(link: &LinkMessage) -> bool {
    link.header.flags.contains(LinkFlags::Up)
}

fn as_link(answer: Message) -> Option<LinkMessage> {
    match answer {
        Message::NewLink(link) => Some(link),
        _ => None,
    }
}

fn failed(operation: impl Into<String>) -> impl FnOnce(io::Error) -> Error {
    let operation = operation.into();
    move |source| Error::Netlink { operation, source }
}

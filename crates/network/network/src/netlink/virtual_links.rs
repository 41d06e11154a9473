//! The links of routed networks: VXLAN and WireGuard devices, and veth pairs without a bridge.

use std::io;
use std::net::IpAddr;
use std::os::fd::RawFd;
use std::thread;
use std::time::Duration;

use ipnet::IpNet;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressAttribute, AddressFlags, AddressMessage};
use rtnetlink::packet_route::link::{InfoData, InfoVeth, LinkAttribute, LinkMessage};
use rtnetlink::{LinkMessageBuilder, LinkUnspec, LinkVeth, LinkVxlan, LinkWireguard};

use super::{Message, Netlink, failed, with_one_queue};
use crate::{MacAddress, Result};

/// How often to check whether a deleted link is gone.
const DELETE_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// A VXLAN device that learns nothing from the packets that it receives.
#[derive(Debug, Clone, Copy)]
pub struct Vxlan<'a> {
    /// The device. Its UDP socket stays in the namespace of the connection that creates it.
    pub link: NewLink<'a>,
    /// The identifier of its network.
    pub vni: u32,
    /// The UDP port at both ends.
    pub port: u16,
    /// The UDP port that it sends from. Without one, each flow gets its own.
    pub source_port: Option<u16>,
    /// The source of its outer packets. An unspecified address only selects the family.
    pub local: IpAddr,
    /// The maximum size of inner packets.
    pub mtu: u32,
}

/// A link to create, which is down at first.
#[derive(Debug, Clone, Copy)]
pub struct NewLink<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its Ethernet address.
    pub mac: MacAddress,
    /// Its network namespace.
    pub netns: RawFd,
}

impl NewLink<'_> {
    fn describe<T>(&self, builder: LinkMessageBuilder<T>, mtu: u32) -> LinkMessageBuilder<T> {
        builder.address(self.mac.0.to_vec()).mtu(mtu).setns_by_fd(self.netns).down()
    }
}

impl Netlink {
    /// Creates a VXLAN device.
    pub fn add_vxlan(&mut self, vxlan: &Vxlan<'_>) -> Result<()> {
        let builder = LinkVxlan::new(vxlan.link.name, vxlan.vni).port(vxlan.port).learning(false);
        let builder = match vxlan.local {
            IpAddr::V4(address) => builder.local(address),
            IpAddr::V6(address) => builder.local6(address),
        };
        let builder = match vxlan.source_port {
            // The range excludes its end.
            Some(port) => builder.port_range(port, port + 1),
            None => builder,
        };
        let message = vxlan.link.describe(builder, vxlan.mtu).build();
        self.change(Message::NewLink(message), NLM_F_CREATE | NLM_F_EXCL, || {
            format!(
                "create a VXLAN device with the identifier {} on port {}",
                vxlan.vni, vxlan.port
            )
        })
    }

    /// Creates a WireGuard device that is down. Its UDP socket stays in the namespace of this connection.
    pub fn add_wireguard(&mut self, name: &str, netns: RawFd) -> Result<()> {
        let message = LinkWireguard::new(name).setns_by_fd(netns).down().build();
        self.change(Message::NewLink(message), NLM_F_CREATE | NLM_F_EXCL, || {
            format!("create the WireGuard device {name}")
        })
    }

    /// Creates a veth pair.
    pub fn add_veth_between(
        &mut self,
        one: NewLink<'_>,
        other: NewLink<'_>,
        mtu: u32,
    ) -> Result<()> {
        let peer =
            other.describe(with_one_queue(LinkUnspec::new_with_name(other.name)), mtu).build();
        let builder = LinkMessageBuilder::<LinkVeth>::new(one.name, other.name)
            .set_info_data(InfoData::Veth(InfoVeth::Peer(peer)));
        let message = one.describe(with_one_queue(builder), mtu).build();
        self.change(Message::NewLink(message), NLM_F_CREATE | NLM_F_EXCL, || {
            format!("create veth pair {}", one.name)
        })
    }

    /// The index of a link that must exist.
    pub fn link_index(&mut self, name: &str) -> Result<u32> {
        let missing = || io::Error::from_raw_os_error(libc::ENODEV);
        let index = self.link_by_name(name)?.map(|link| link.header.index);
        index.ok_or_else(missing).map_err(failed(format!("find link {name}")))
    }

    /// Brings a link up, and returns its index.
    pub fn start_link(&mut self, name: &str) -> Result<u32> {
        let index = self.link_index(name)?;
        self.link_up(index).map(|()| index)
    }

    /// Sets the text that describes a link.
    pub fn set_link_alias(&mut self, index: u32, alias: &str) -> Result<()> {
        let message = LinkUnspec::new_with_index(index).alias(alias).build();
        self.change(Message::SetLink(message), 0, || format!("describe link {index}"))
    }

    /// Changes the Ethernet address of a link, which drops its neighbours.
    pub fn set_link_mac(&mut self, index: u32, mac: MacAddress) -> Result<()> {
        let message = LinkUnspec::new_with_index(index).address(mac.0.to_vec()).build();
        self.change(Message::SetLink(message), 0, || format!("change the address of link {index}"))
    }

    /// The text that describes a link; none if it has none or does not exist.
    pub fn link_alias(&mut self, name: &str) -> Result<Option<String>> {
        let attributes = self.link_by_name(name)?.map_or_default(|link| link.attributes);
        Ok(attributes.into_iter().find_map(|attribute| match attribute {
            LinkAttribute::IfAlias(alias) => Some(alias),
            _ => None,
        }))
    }

    /// Adds an address that is usable at once, without a route to its subnet.
    pub fn add_address_without_route(&mut self, index: u32, address: IpNet) -> Result<()> {
        let mut message = AddressMessage::default();
        message.header.index = index;
        message.header.prefix_len = address.prefix_len();
        let (family, flags) = match address {
            IpNet::V4(_) => (AddressFamily::Inet, AddressFlags::Noprefixroute),
            IpNet::V6(_) => {
                (AddressFamily::Inet6, AddressFlags::Noprefixroute | AddressFlags::Nodad)
            }
        };
        message.header.family = family;
        message.attributes = vec![
            AddressAttribute::Local(address.addr()),
            AddressAttribute::Address(address.addr()),
            AddressAttribute::Flags(flags),
        ];
        self.change(Message::NewAddress(message), NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add address {address} to link {index}")
        })
    }
}

/// Deletes a link in the calling thread's namespace, and returns as soon as it is gone. The kernel answers the request
/// only after it has freed the link's memory, which takes longer than the rest of a container's removal. So another
/// thread waits for that answer.
pub fn delete_link_promptly(name: &str) -> Result<()> {
    let mut netlink = Netlink::open()?;
    let mut own = Netlink::open()?;
    let link = name.to_owned();
    let deleting = thread::Builder::new().spawn(move || own.delete_link(&link));
    while deleting.as_ref().is_ok_and(|thread| !thread.is_finished()) {
        thread::sleep(DELETE_POLL_INTERVAL);
        if netlink.link_by_name(name)?.is_none() {
            return Ok(());
        }
    }
    // Does nothing unless the thread failed.
    netlink.delete_link(name).map(drop)
}

/// The maximum packet size of a link.
pub fn link_mtu(link: &LinkMessage) -> Option<u32> {
    link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::Mtu(mtu) => Some(*mtu),
        _ => None,
    })
}

//! The links of networks that put containers on the host's LAN: macvlan, ipvlan and VLAN links.

use std::net::{Ipv4Addr, Ipv6Addr};

use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::link::{
    InfoData, InfoKind, InfoVeth, IpVlanFlags, IpVlanMode, LinkAttribute, MacVlanMode,
};
use rtnetlink::{
    LinkIpVlan, LinkMacVlan, LinkMessageBuilder, LinkUnspec, LinkVeth, LinkVlan,
    RouteMessageBuilder,
};

use super::{DEFAULT_METRIC_V6, Message, Netlink, NewLink};
use crate::{Error, MacAddress, Result};

/// The kind of a container's link, with its mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LanKind {
    /// Each container has an Ethernet address of its own.
    Macvlan(MacVlanMode),
    /// All containers have the parent's Ethernet address.
    Ipvlan(IpVlanMode, IpVlanFlags),
}

impl LanKind {
    /// A macvlan link in the mode that Docker names so.
    pub fn macvlan(mode: &str) -> Option<Self> {
        Some(Self::Macvlan(match mode {
            "bridge" => MacVlanMode::Bridge,
            "private" => MacVlanMode::Private,
            "vepa" => MacVlanMode::Vepa,
            "passthru" => MacVlanMode::Passthrough,
            _ => return None,
        }))
    }

    /// An ipvlan link with the mode and the flag that Docker names so.
    pub fn ipvlan(mode: &str, flag: &str) -> Option<Self> {
        let mode = match mode {
            "l2" => IpVlanMode::L2,
            "l3" => IpVlanMode::L3,
            "l3s" => IpVlanMode::L3S,
            _ => return None,
        };
        let flags = match flag {
            "bridge" => IpVlanFlags::empty(),
            "private" => IpVlanFlags::Private,
            "vepa" => IpVlanFlags::Vepa,
            _ => return None,
        };
        Some(Self::Ipvlan(mode, flags))
    }

    /// Whether the host routes the containers' packets, so that they have no gateway.
    pub fn is_routed(self) -> bool {
        matches!(self, Self::Ipvlan(IpVlanMode::L3 | IpVlanMode::L3S, _))
    }
}

impl Netlink {
    /// Fails if the kernel has no links of this kind.
    pub fn check_lan_kind(&mut self, kind: LanKind) -> Result<()> {
        let (kind, name) = match kind {
            LanKind::Macvlan(_) => (InfoKind::MacVlan, "macvlan"),
            LanKind::Ipvlan(..) => (InfoKind::IpVlan, "ipvlan"),
        };
        // Without a parent the request always fails, and the error tells whether the kernel knows the kind.
        let message = LinkMessageBuilder::<LinkUnspec>::new_with_info_kind(kind).build();
        let answer = self.change(Message::NewLink(message), NLM_F_CREATE | NLM_F_EXCL, String::new);
        match answer.map_err(lacking(name)) {
            Err(error @ Error::KernelLacks(_)) => Err(error),
            _ => Ok(()),
        }
    }

    /// Creates a container's link on a parent. An ipvlan link ignores the Ethernet address.
    pub fn add_lan_link(&mut self, kind: LanKind, parent: u32, link: NewLink<'_>) -> Result<()> {
        let message = match kind {
            LanKind::Macvlan(mode) => {
                let builder =
                    LinkMacVlan::new(link.name, parent, mode).address(link.mac.0.to_vec());
                builder.setns_by_fd(link.netns).down().build()
            }
            LanKind::Ipvlan(mode, flags) => LinkIpVlan::new(link.name, parent, mode)
                .flag(flags)
                .setns_by_fd(link.netns)
                .down()
                .build(),
        };
        self.change(Message::NewLink(message), NLM_F_CREATE | NLM_F_EXCL, || {
            format!("create the link {} of a container", link.name)
        })
    }

    /// Renames a link that is down, and returns its Ethernet address.
    pub fn rename_link(&mut self, name: &str, to: &str) -> Result<MacAddress> {
        let message = LinkUnspec::new_with_index(self.link_index(name)?).name(to).build();
        self.change(Message::SetLink(message), 0, || format!("name a link {to}"))?;
        let attributes = self.link_by_name(to)?.map_or_default(|link| link.attributes);
        let address = attributes.into_iter().find_map(|attribute| match attribute {
            LinkAttribute::Address(bytes) => bytes.try_into().ok(),
            _ => None,
        });
        Ok(MacAddress(address.unwrap_or_default()))
    }

    /// Creates a VLAN sub-interface.
    pub fn add_vlan(&mut self, name: &str, parent: u32, id: u16) -> Result<()> {
        let message = LinkVlan::new(name, parent, id).build();
        self.change(Message::NewLink(message), NLM_F_CREATE | NLM_F_EXCL, || {
            format!("create VLAN link {name}")
        })
        .map_err(lacking("VLAN (802.1Q)"))
    }

    /// Creates a parent that leads nowhere: a veth pair, since more kernels have those than dummy links. Both ends are
    /// down, and the host does not answer ARP on them.
    pub fn add_dead_end(&mut self, name: &str, peer: &str) -> Result<()> {
        let other = LinkUnspec::new_with_name(peer).arp(false).build();
        let builder = LinkMessageBuilder::<LinkVeth>::new(name, peer)
            .set_info_data(InfoData::Veth(InfoVeth::Peer(other)));
        self.change(
            Message::NewLink(builder.arp(false).down().build()),
            NLM_F_CREATE | NLM_F_EXCL,
            || format!("create veth pair {name}"),
        )
    }

    /// Sends everything through a link, without a gateway.
    pub fn add_default_route_on(&mut self, index: u32, is_ipv6: bool) -> Result<()> {
        let message = if is_ipv6 {
            let route = RouteMessageBuilder::<Ipv6Addr>::new().output_interface(index);
            route.priority(DEFAULT_METRIC_V6).build()
        } else {
            RouteMessageBuilder::<Ipv4Addr>::new().output_interface(index).build()
        };
        self.change(Message::NewRoute(message), NLM_F_CREATE | NLM_F_REPLACE, || {
            format!("add default route on link {index}")
        })
    }
}

fn lacking(feature: &'static str) -> impl FnOnce(Error) -> Error {
    move |error| match error {
        Error::Netlink { source, .. } if source.raw_os_error() == Some(libc::EOPNOTSUPP) => {
            Error::KernelLacks(feature)
        }
        other => other,
    }
}

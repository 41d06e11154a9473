//! A network of the drivers `macvlan` and `ipvlan`: containers are on the LAN of one of the host's interfaces.
//!
//! Their packets pass no bridge and no packet rules of the host, so they publish no ports. A container's link exists only
//! in its namespace. The endpoints are saved as those of a bridge are.

mod parent;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use parking_lot::Mutex;
use swarm_blocking::on_thread;

use crate::bridge::endpoint;
use crate::bridge::state::{Record, StateFile};
use crate::ipam::{Address, Ipam, is_point_to_point};
use crate::netlink::{LanKind, Netlink, NewLink};
use crate::{
    AttachRequest, Attachment, Error, Ipv6Attachment, MacAddress, Result, netns, new_endpoint_id,
};

/// The settings of a [`Lan`].
#[derive(Debug, Clone)]
pub struct LanConfig {
    /// The network's ID.
    pub id: String,
    /// The kind of the containers' links.
    pub kind: LanKind,
    /// The host's interface. Without one, the containers only reach each other.
    pub parent: Option<String>,
    /// The gateway of each subnet, with its prefix.
    pub gateways: Vec<IpNet>,
    /// The parts of the subnets from which containers get addresses unless they ask for one.
    pub ranges: Vec<IpNet>,
    /// Addresses that no container gets.
    pub reserved: Vec<IpAddr>,
    /// Whether containers get no default route.
    pub internal: bool,
    /// The directory of the state file.
    pub state_dir: PathBuf,
    /// The directory in which the containers' namespaces are mounted under their IDs.
    pub netns_dir: PathBuf,
}

/// A macvlan or ipvlan network. Clones refer to the same one.
#[derive(Debug, Clone)]
pub struct Lan(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    config: LanConfig,
    endpoints: Mutex<BTreeMap<String, Attachment>>,
    state: StateFile,
    /// Held while a link is created or deleted.
    changing: Mutex<()>,
}

impl Lan {
    /// Reads the network's endpoints. The parent need not exist before a container starts.
    pub fn open(config: LanConfig) -> Result<Self> {
        let state = StateFile::new(&config.state_dir, &parent::dead_end(&config.id));
        let endpoints = Mutex::new(state.load()?.map_or_default(|record| record.endpoints));
        Ok(Self(Arc::new(Inner { config, endpoints, state, changing: Mutex::new(()) })))
    }

    /// Checks that the kernel has such links, and finds or creates the parent.
    pub async fn prepare(&self) -> Result<()> {
        self.change(|lan, netlink| lan.parent(netlink).map(drop)).await
    }

    /// The configuration it was opened with.
    pub fn config(&self) -> &LanConfig {
        &self.0.config
    }

    /// All endpoints, by container ID.
    pub fn attachments(&self) -> Vec<(String, Attachment)> {
        self.0.endpoints.lock().clone().into_iter().collect()
    }

    /// Connects a container, and ignores its ports. If this fails, it leaves nothing behind.
    pub async fn attach(&self, request: AttachRequest) -> Result<Attachment> {
        self.change(move |lan, netlink| {
            let id = &request.container_id;
            let mut attachment = lan.plan(&request)?;
            let parent = lan.parent(netlink)?;
            let namespace = netns::open(&request.netns)?;
            // Older kernels want the name to be free on the host too, so the link gets its final one inside.
            let unique = format!("lan{:.12}", attachment.endpoint_id);
            let link = NewLink { name: &unique, mac: attachment.mac, netns: namespace.as_raw_fd() };
            netlink.add_lan_link(lan.0.config.kind, parent, link)?;
            attachment.mac = netns::run_in(&request.netns, || {
                let mut inside = Netlink::open()?;
                let mac = inside
                    .rename_link(&unique, &attachment.interface)
                    .inspect_err(|_| drop(inside.delete_link(&unique)))?;
                endpoint::set_up_inside(lan.0.config.internal, &request, &attachment)
                    .inspect_err(|_| drop(inside.delete_link(&attachment.interface)))
                    .map(|()| mac)
            })??;
            lan.0.endpoints.lock().insert(id.clone(), attachment.clone());
            lan.save();
            Ok(attachment)
        })
        .await
    }

    /// Disconnects a container and frees its address. Does nothing if it is not connected.
    pub async fn detach(&self, container_id: &str) -> Result<()> {
        let id = container_id.to_owned();
        self.change(move |lan, _| {
            let Some(attachment) = lan.0.endpoints.lock().remove(&id) else { return Ok(()) };
            // A removed namespace keeps its links for a while, and the next container may get the same Ethernet address.
            let delete = || Netlink::open()?.delete_link(&attachment.interface).map(drop);
            let deleted = netns::run_in(lan.0.config.netns_dir.join(id), delete);
            lan.save();
            // After a reboot there is no namespace.
            deleted.unwrap_or(Ok(()))
        })
        .await
    }

    /// After a restart of the daemon, makes exactly these containers connected.
    pub async fn restore(&self, attached: &[(String, Attachment)]) -> Result<()> {
        self.0.endpoints.lock().extend(attached.iter().cloned());
        let mut result = Ok(());
        for (id, _) in self.attachments() {
            if attached.iter().all(|(kept, _)| *kept != id) {
                result = result.and(self.detach(&id).await);
            }
        }
        result
    }

    /// Removes the network's state, and a parent that was created for it unless another network uses that.
    pub async fn remove(&self, shares_parent: bool) -> Result<()> {
        self.change(move |lan, netlink| {
            let config = lan.config();
            if !shares_parent {
                parent::remove(netlink, &config.id, config.parent.as_deref())?;
            }
            lan.0.state.delete()
        })
        .await
    }

    async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self, &mut Netlink) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let lan = self.clone();
        on_thread(move || {
            let _changing = lan.0.changing.lock();
            work(&lan, &mut Netlink::open()?)
        })
        .await?
    }

    fn parent(&self, netlink: &mut Netlink) -> Result<u32> {
        let config = self.config();
        netlink.check_lan_kind(config.kind)?;
        parent::ensure(netlink, &config.id, config.parent.as_deref())
    }

    fn plan(&self, request: &AttachRequest) -> Result<Attachment> {
        let endpoints = self.0.endpoints.lock();
        if endpoints.contains_key(&request.container_id) {
            return Err(Error::AlreadyAttached(request.container_id.clone()));
        }
        let config = self.config();
        let mut taken = config.reserved.clone();
        taken.extend(endpoints.values().flat_map(Attachment::addresses));
        let mut v4 = Vec::new();
        let mut v6 = Vec::new();
        for gateway in &config.gateways {
            match gateway {
                IpNet::V4(own) => v4.push((*gateway, own.addr())),
                IpNet::V6(own) => v6.push((*gateway, own.addr())),
            }
        }
        if request.is_without_ipv6 {
            v6.clear();
        }
        let none = (Ipv4Addr::UNSPECIFIED, 0, Ipv4Addr::UNSPECIFIED);
        let (ipv4, prefix_len, gateway) =
            choose(config, &v4, &taken, request.ipv4)?.unwrap_or(none);
        let is_routed = config.kind.is_routed();
        let ipv6 = choose(config, &v6, &taken, request.ipv6)?.map(|(address, length, gateway)| {
            Ipv6Attachment {
                address: Ipv6Net::new_assert(address, length),
                gateway: if is_routed { Ipv6Addr::UNSPECIFIED } else { gateway },
            }
        });
        Ok(Attachment {
            endpoint_id: new_endpoint_id(),
            ipv4,
            prefix_len,
            gateway: if is_routed { Ipv4Addr::UNSPECIFIED } else { gateway },
            mac: request.mac.unwrap_or_else(|| MacAddress::for_endpoint(ipv4)),
            interface: request.interface.clone().unwrap_or_else(|| "eth0".to_owned()),
            host_interface: String::new(),
            ports: Vec::new(),
            ports_v6: Vec::new(),
            ipv6,
        })
    }

    /// If this fails, the next change tries again, and the containers' records still have their endpoints.
    fn save(&self) {
        let record = || Record::new(Ipv4Net::default(), self.attachments());
        if let Err(error) = self.0.state.save(record) {
            tracing::warn!(network.id = self.config().id, %error, "can't save the network's state");
        }
    }
}

/// The requested address, or the lowest free one of the first subnet that has one, with its prefix length and gateway.
/// `None` if there are no subnets.
fn choose<A: Address>(
    config: &LanConfig,
    subnets: &[(IpNet, A)],
    taken: &[IpAddr],
    requested: Option<A>,
) -> Result<Option<(A, u8, A)>> {
    let mut result = Ok(None);
    for (subnet, gateway) in subnets {
        let mut pool = Ipam::new(*subnet, *gateway);
        let mut gateway = *gateway;
        // Two addresses are just enough for two containers that need no gateway.
        if is_point_to_point(*subnet) && (config.internal || config.kind.is_routed()) {
            pool.release(gateway);
            gateway = A::from_number(0);
        }
        let mut pool = pool.restricted(&config.ranges, taken);
        let address = match requested {
            Some(address) => pool.reserve(address).map(|()| address),
            None => pool.allocate_lowest(),
        };
        result = address.map(|address| Some((address, subnet.prefix_len(), gateway)));
        if matches!(result, Ok(_) | Err(Error::AddressInUse(_))) {
            break;
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_subnet_is_used_when_one_is_full() {
        let subnets = ["10.0.0.1/30", "10.0.1.1/24"].map(|text| {
            let subnet: Ipv4Net = text.parse().expect("a subnet");
            (IpNet::V4(subnet), subnet.addr())
        });
        let first = Ipv4Addr::new(10, 0, 0, 2);
        let second = Ipv4Addr::new(10, 0, 1, 2);
        let config = LanConfig {
            id: String::new(),
            kind: LanKind::macvlan("bridge").expect("a mode"),
            parent: None,
            gateways: Vec::new(),
            ranges: Vec::new(),
            reserved: Vec::new(),
            internal: false,
            state_dir: PathBuf::new(),
            netns_dir: PathBuf::new(),
        };
        let chosen = |taken: &[IpAddr], requested| {
            choose(&config, &subnets, taken, requested).ok().flatten().map(|own| own.0)
        };
        assert_eq!(chosen(&[], None), Some(first));
        assert_eq!(chosen(&[first.into()], None), Some(second));
        assert_eq!(chosen(&[], Some(second)), Some(second));
        assert_eq!(chosen(&[first.into()], Some(first)), None);
    }
}

//! The environment of hosts: a directory, and a switch in its own network namespace, so that labs are isolated from
//! each other and from the machine's own network.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use anyhow::{Context, Result};
use ipnet::Ipv4Net;
use parking_lot::Mutex;
use swarm_network::netlink::{Netlink, VethPair};
use swarm_network::{MacAddress, netns};
use tempfile::TempDir;

use crate::rough::{Disk, Link};
use crate::{Conditions, Host, Output};

const SWITCH: &str = "switch0";
const SWITCH_MAC: MacAddress = MacAddress([0x02, 0x42, 0, 0, 0, 1]);
const PRIVATE: [u8; 3] = [10, 77, 0];
const PUBLIC: [u8; 3] = [198, 51, 100];
const MTU: u32 = 1500;
/// The frames that a rough link's device queues. TCP's bursts on a long link overflow the default of 1,000.
const QUEUE_LENGTH: &str = "10000";

/// A switch that connects hosts. Clones share the same lab; dropping the last one removes it.
#[derive(Debug, Clone)]
pub struct Lab {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    directory: TempDir,
    /// The first three bytes of its hosts' addresses.
    prefix: [u8; 3],
    hosts: AtomicU8,
    /// Only a rough lab has conditions and links of its own. Other labs use veth pairs.
    conditions: Option<Arc<Mutex<Conditions>>>,
    links: Mutex<BTreeMap<Ipv4Addr, Link>>,
}

impl Lab {
    /// Creates an empty lab. It is [rough](Lab::rough) if the variable `ROUGH` names conditions.
    #[expect(clippy::new_without_default, reason = "it changes the machine's state")]
    pub fn new() -> Self {
        Self::at(PRIVATE)
    }

    /// Like [`Lab::new`], but the hosts have public addresses: 198.51.100.1 and so on, which are reserved for examples.
    pub fn public() -> Self {
        Self::at(PUBLIC)
    }

    /// Like [`Lab::new`], but the hosts' addresses begin with these bytes.
    pub fn at(prefix: [u8; 3]) -> Self {
        Self::make(prefix, Conditions::from_environment()).expect("make a lab")
    }

    /// Creates an empty lab whose network and disks have these conditions.
    pub fn rough(conditions: Conditions) -> Self {
        Self::make(PRIVATE, Some(conditions)).expect("make a lab")
    }

    /// Changes the conditions of a rough lab, for the packets and flushes that begin from now on.
    pub fn set_conditions(&self, conditions: Conditions) {
        *self.inner.conditions.as_ref().expect("a rough lab").lock() = conditions;
    }

    /// Creates a new host at 10.77.0.1, then 10.77.0.2 and so on, without a default route.
    pub fn host(&self, name: &str) -> Host {
        Host::start(self.clone(), name, self.next_address()).expect("start a host")
    }

    pub(crate) fn next_address(&self) -> Ipv4Addr {
        let [a, b, c] = self.inner.prefix;
        Ipv4Addr::new(a, b, c, self.inner.hosts.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// The lab's directory; removed with the lab.
    pub fn directory(&self) -> &Path {
        self.inner.directory.path()
    }

    pub(crate) fn make(prefix: [u8; 3], conditions: Option<Conditions>) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("swarm-lab-").tempdir()?;
        let inner = Arc::new(Inner {
            directory,
            prefix,
            hosts: AtomicU8::new(0),
            conditions: conditions.map(|conditions| Arc::new(Mutex::new(conditions))),
            links: Mutex::default(),
        });
        let lab = Self { inner };
        netns::create(lab.switch())?;
        netns::run_in(lab.switch(), || Netlink::open()?.add_bridge(SWITCH, SWITCH_MAC, MTU))??;
        Ok(lab)
    }

    /// Creates an `eth0` in a namespace and connects it to the switch.
    pub(crate) fn plug_in(&self, netns: &Path, address: Ipv4Addr) -> Result<()> {
        match &self.inner.conditions {
            Some(conditions) => self.add_rough_link(netns, address, conditions)?,
            None => self.add_veth(netns, address)?,
        }
        netns::run_in(netns, || {
            let mut netlink = Netlink::open()?;
            let link = netlink.link_by_name("eth0")?.context("no eth0 in the new host")?;
            netlink.link_up(link.header.index)?;
            netlink.add_address(link.header.index, Ipv4Net::new(address, 24)?)?;
            anyhow::Ok(())
        })?
    }

    fn add_veth(&self, netns: &Path, address: Ipv4Addr) -> Result<()> {
        let namespace = std::fs::File::open(netns)?;
        netns::run_in(self.switch(), || {
            let mut netlink = Netlink::open()?;
            let switch = netlink.link_by_name(SWITCH)?.context("the switch is gone")?;
            netlink.add_veth(&VethPair {
                name: &port_name(address),
                bridge_index: switch.header.index,
                peer_name: "eth0",
                peer_mac: MacAddress::from_ipv4(address),
                peer_netns: namespace.as_raw_fd(),
                mtu: MTU,
            })?;
            anyhow::Ok(())
        })?
    }

    fn add_rough_link(
        &self,
        netns: &Path,
        address: Ipv4Addr,
        conditions: &Arc<Mutex<Conditions>>,
    ) -> Result<()> {
        let port = port_name(address);
        let switch = self.switch();
        let seed = seed_of(conditions, address);
        let link = Link::start((&port, &switch), ("eth0", netns), conditions.clone(), seed)?;
        set_link(&switch, &port, &["master", SWITCH, "up"])?;
        set_link(netns, "eth0", &["address", &MacAddress::from_ipv4(address).to_string()])?;
        self.inner.links.lock().insert(address, link);
        Ok(())
    }

    /// Returns the disk for a new host, if the lab is rough.
    pub(crate) fn rough_disk(
        &self,
        address: Ipv4Addr,
        runtime_directory: PathBuf,
    ) -> Option<Arc<Disk>> {
        let conditions = self.inner.conditions.as_ref()?;
        Some(Disk::new(conditions.clone(), runtime_directory, seed_of(conditions, address)))
    }

    /// Disconnects a host from the switch, even if processes still run in its namespace.
    pub(crate) fn unplug(&self, address: Ipv4Addr) -> Result<()> {
        netns::run_in(self.switch(), || Netlink::open()?.delete_link(&port_name(address)))??;
        self.inner.links.lock().remove(&address);
        Ok(())
    }

    fn switch(&self) -> PathBuf {
        self.directory().join("switch")
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        let _ = netns::remove(self.directory.path().join("switch"));
    }
}

/// Configures a device of a rough link.
fn set_link(netns: &Path, name: &str, settings: &[&str]) -> Result<()> {
    let mut command = Command::new("ip");
    command.args(["link", "set", name, "txqueuelen", QUEUE_LENGTH]).args(settings);
    netns::run_in(netns, || Output::of(&mut command))?.ok();
    Ok(())
}

/// Each host has its own seed, so that hosts do not lose the same packets or stall at the same flushes.
fn seed_of(conditions: &Mutex<Conditions>, address: Ipv4Addr) -> u64 {
    conditions.lock().seed.rotate_left(u32::BITS) ^ u64::from(address.to_bits())
}

fn port_name(address: Ipv4Addr) -> String {
    format!("port{}", address.octets()[3])
}

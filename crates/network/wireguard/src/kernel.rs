//! Keeps a device of the kernel's WireGuard in line with the configuration. No packet passes through this process.

mod messages;

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, Instant, SystemTime};

use netlink_packet_generic::ctrl::nlas::GenlCtrlAttrs;
use netlink_packet_generic::ctrl::{GenlCtrl, GenlCtrlCmd};
use netlink_packet_generic::{GenlFamily as _, GenlMessage};
use netlink_packet_wireguard::{
    WireguardAttribute as Attribute, WireguardCmd, WireguardMessage, WireguardPeer,
};
use swarm_network::netlink::{GenericNetlink, Netlink, link_kind};

use crate::device::{self, in_namespace, with_cause};
use crate::{Config, DEVICE};

/// How often to check that the device still exists.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// How long one of a peer's endpoints is tried. The kernel repeats a handshake after a little more than 5 s.
const TURN: Duration = Duration::from_secs(6);
/// A list of peers must fit into a netlink attribute of 64 KiB. An entry has at most 130 bytes.
const ENTRIES_PER_MESSAGE: usize = 200;

pub(crate) struct KernelTunnel {
    links: Netlink,
    settings: GenericNetlink,
    /// The number of WireGuard's netlink family.
    family: u16,
    /// The inode of the device's namespace. The sockets keep the namespace alive, so no other one gets this number.
    namespace: u64,
    peers: messages::Configured,
    /// When the peers without a session get their next endpoint; `None` if no peer has a choice.
    next_turn: Option<Instant>,
}

impl KernelTunnel {
    /// Takes over the device of an earlier process, if that is of this kind.
    pub(crate) fn adopt(config: &Config) -> io::Result<Option<Self>> {
        let link = open_links(config)?.link_by_name(DEVICE).map_err(with_cause)?;
        let is_in_kernel =
            link.as_ref().and_then(link_kind).is_some_and(|kind| kind == "wireguard");
        is_in_kernel.then(|| Self::open(config)).transpose()
    }

    /// Creates the device, and leaves none behind if that fails.
    pub(crate) fn create(config: &Config) -> io::Result<Self> {
        let netns = File::open(&config.netns)?;
        Netlink::open()
            .and_then(|mut host| host.add_wireguard(DEVICE, netns.as_raw_fd()))
            .map_err(with_cause)?;
        Self::open(config).inspect_err(|_| device::delete_abandoned(&config.netns))
    }

    fn open(config: &Config) -> io::Result<Self> {
        let mut settings = in_namespace(&config.netns, GenericNetlink::open)?;
        let mut tunnel = Self {
            links: open_links(config)?,
            family: find_family(&mut settings)?,
            settings,
            namespace: fs::metadata(&config.netns)?.ino(),
            peers: messages::Configured::new(),
            next_turn: None,
        };
        tunnel.apply(config).map(|()| tunnel)
    }

    pub(crate) fn configure(&mut self, config: &Config) -> io::Result<()> {
        if !device::is_mounted(self.namespace, &config.netns) {
            // The old device has to free the port first, so check that the new one has a place.
            open_links(config)?;
            self.delete();
            return Self::create(config).map(|tunnel| *self = tunnel);
        }
        self.apply(config)
    }

    fn apply(&mut self, config: &Config) -> io::Result<()> {
        let key = Attribute::PrivateKey(config.private_key.secret().to_bytes());
        self.set(vec![Attribute::ListenPort(config.port), key])
            .map_err(|error| config.port_error(&error))?;
        // A device that is down would start no handshakes with its new peers.
        device::configure(config)?;
        let changes = messages::changes(self.present()?, &self.peers, &config.peers);
        self.set_peers(&changes)?;
        self.peers = config.peers.iter().map(|peer| (peer.public_key, peer.clone())).collect();
        let has_choice = config.peers.iter().any(|peer| peer.candidates().count() > 1);
        self.next_turn = has_choice.then(|| self.next_turn.unwrap_or(Instant::now() + TURN));
        Ok(())
    }

    fn take_turns(&mut self) -> io::Result<()> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let turns = messages::turns(&self.present()?, &self.peers, now);
        self.set_peers(&turns)
    }

    fn present(&mut self) -> io::Result<messages::Present> {
        let parts = self.settings.dump(self.message(WireguardCmd::GetDevice, Vec::new()))?;
        Ok(messages::peers(parts.into_iter().flat_map(|part| part.payload.attributes)))
    }

    fn set_peers(&mut self, entries: &[WireguardPeer]) -> io::Result<()> {
        entries
            .chunks(ENTRIES_PER_MESSAGE)
            .try_for_each(|part| self.set(vec![Attribute::Peers(part.to_vec())]))
    }

    /// Returns when the device is gone.
    pub(crate) async fn watch(&mut self) -> io::Error {
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            if let Err(error) = self.links.link_index(DEVICE) {
                return with_cause(error);
            }
            if self.next_turn.is_some_and(|due| Instant::now() >= due) {
                self.next_turn = Some(Instant::now() + TURN);
                // The next turn tries again.
                let _ = self.take_turns();
            }
        }
    }

    pub(crate) fn delete(&mut self) {
        // If this fails, the device goes with its namespace.
        let _ = self.links.delete_link(DEVICE);
    }

    fn set(&mut self, attributes: Vec<Attribute>) -> io::Result<()> {
        self.settings.request(self.message(WireguardCmd::SetDevice, attributes)).map(drop)
    }

    fn message(
        &self,
        cmd: WireguardCmd,
        mut attributes: Vec<Attribute>,
    ) -> GenlMessage<WireguardMessage> {
        attributes.push(Attribute::IfName(DEVICE.to_owned()));
        let mut message = GenlMessage::from_payload(WireguardMessage { cmd, attributes });
        message.set_resolved_family_id(self.family);
        message
    }
}

fn open_links(config: &Config) -> io::Result<Netlink> {
    in_namespace(&config.netns, || Netlink::open().map_err(with_cause))
}

fn find_family(netlink: &mut GenericNetlink) -> io::Result<u16> {
    let nlas = vec![GenlCtrlAttrs::FamilyName(WireguardMessage::family_name().to_owned())];
    let answers = netlink
        .request(GenlMessage::from_payload(GenlCtrl { cmd: GenlCtrlCmd::GetFamily, nlas }))?;
    let id = answers.into_iter().flat_map(|answer| answer.payload.nlas).find_map(|it| match it {
        GenlCtrlAttrs::FamilyId(id) => Some(id),
        _ => None,
    });
    id.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

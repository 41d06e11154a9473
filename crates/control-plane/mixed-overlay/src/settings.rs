//! The keys and addresses of the gossip, and the file that keeps them for the next daemon.
//!
//! A daemon that restarts must answer stock engines again within seconds, and may find no leader for longer. The file
//! is in the exec root, so the keys don't outlast the machine's run.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_base::file::{self, Durability};
use swarm_gossip::{Keyring, MemberName, PORT};
use swarm_proto::network::VXLAN_PORT;
use swarm_proto::v1::{EncryptionKey, Network, NetworkAttachment, SessionMessage};
use swarm_task_rules::endpoints::Place;

/// The version of the format. A file with another version is ignored.
const VERSION: u32 = 1;

/// The subsystem of the keys for ESP.
const IPSEC: &str = "networking:ipsec";

/// The addresses that the node was given when it joined.
#[derive(Debug, Clone, Copy, Default)]
pub struct Addresses {
    /// From `--listen-addr`.
    pub listen: Option<IpAddr>,
    /// From `--advertise-addr`.
    pub advertised: Option<IpAddr>,
    /// From `--data-path-addr`, or else the advertised one.
    pub data_path: Option<IpAddr>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) listen: SocketAddr,
    pub(crate) advertised: SocketAddr,
    pub(crate) tunnel_end: IpAddr,
    pub(crate) vxlan_port: u32,
    pub(crate) keys: Keyring,
    pub(crate) managers: Vec<SocketAddr>,
    /// Oldest first. Empty if the kernel lacks ESP.
    #[serde(default, with = "encoded")]
    pub(crate) ipsec_keys: Vec<EncryptionKey>,
    /// The node's own place on the ingress network, if it has one.
    #[serde(default, with = "encoded")]
    attachments: Vec<NetworkAttachment>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Saved {
    version: u32,
    pub(crate) name: MemberName,
    pub(crate) settings: Settings,
    /// Some members that lived.
    pub(crate) others: Vec<SocketAddr>,
}

impl Settings {
    /// `None` if the message lacks the keys or the node's address.
    pub(crate) fn of(
        message: &SessionMessage,
        addresses: Addresses,
        has_esp: bool,
    ) -> Option<Self> {
        let node = message.node.as_ref()?;
        let seen = node.address().parse().ok().filter(|ip: &IpAddr| !ip.is_unspecified());
        let advertised = addresses.advertised.or(seen)?;
        let any: IpAddr = if advertised.is_ipv6() { [0; 16].into() } else { [0; 4].into() };
        let listen = addresses.listen.filter(|ip| !ip.is_unspecified()).unwrap_or(any);
        let managers = message.managers.iter().filter_map(|it| it.peer.as_ref()?.addr.parse().ok());
        let keys = message.network_bootstrap_keys.iter();
        let mut ipsec_keys: Vec<_> =
            keys.filter(|key| has_esp && key.subsystem == IPSEC).cloned().collect();
        ipsec_keys.sort_by_key(|key| key.lamport_time);
        Some(Self {
            listen: (listen, PORT).into(),
            advertised: (advertised, PORT).into(),
            tunnel_end: addresses.data_path.unwrap_or(advertised),
            vxlan_port: if node.vxlanudp_port == 0 { VXLAN_PORT } else { node.vxlanudp_port },
            keys: Keyring::of(&message.network_bootstrap_keys)?,
            managers: managers.map(|at: SocketAddr| (at.ip(), PORT).into()).collect(),
            ipsec_keys,
            attachments: node.ingress_attachment().into_iter().cloned().collect(),
        })
    }

    /// Whether this node can share a network with stock engines.
    pub(crate) fn shares(&self, network: &Network) -> bool {
        network.unshared_feature(!self.ipsec_keys.is_empty()).is_none()
    }

    /// The address from which the node passes on the connections to ingress ports.
    pub(crate) fn balancer(&self) -> Option<Place<'_>> {
        self.attachments.iter().filter_map(Place::of).find(|place| self.shares(place.network))
    }

    /// Whether one member can serve both.
    pub(crate) fn has_addresses_of(&self, other: &Self) -> bool {
        (self.listen, self.advertised) == (other.listen, other.advertised)
    }
}

impl Saved {
    /// Continues from the file if the node's addresses are the same.
    pub(crate) fn resume(path: &Path, settings: Settings) -> Self {
        let (name, others) = match Self::load(path) {
            Some(saved) if saved.settings.has_addresses_of(&settings) => (saved.name, saved.others),
            _ => (MemberName::of_random(rand::random()), Vec::new()),
        };
        Self { version: VERSION, name, settings, others }
    }

    pub(crate) fn load(path: &Path) -> Option<Self> {
        let saved = serde_json::from_slice(&std::fs::read(path).ok()?).ok();
        saved.filter(|saved: &Self| saved.version == VERSION)
    }

    pub(crate) fn save(&self, path: &Path) {
        let write =
            || file::replace(path, &serde_json::to_vec(self)?, 0o600, Durability::ProcessCrash);
        if let Err(error) = write() {
            tracing::warn!(path = %path.display(), %error, "can't save the state of the gossip");
        }
    }
}

/// Saves protocol buffers in their own encoding.
mod encoded {
    use prost::Message;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(all: &[impl Message], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(all.iter().map(Message::encode_to_vec))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>, M: Message + Default>(
        from: D,
    ) -> Result<Vec<M>, D::Error> {
        let all = Vec::<Vec<u8>>::deserialize(from)?;
        all.iter().map(|bytes| M::decode(&bytes[..]).map_err(D::Error::custom)).collect()
    }
}

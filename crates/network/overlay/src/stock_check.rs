//! The pings of `swarm network check` to the nodes that are known from Docker's gossip, which answer no probes.
//!
//! A stock engine has no route to our routers, so a container of this node lends its address. Blocks for up to two
//! seconds for each network.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use socket2::{Domain, Protocol, Socket, Type};
use swarm_network::netns;

use crate::definition::Path;
use crate::path_check::{ATTEMPTS, PAUSE};

/// So many endpoints of a node are asked, since some may not have started yet.
pub(crate) const TARGETS_MAX: usize = 3;

const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;
/// Tells the answers from those to the container's own pings.
const IDENTIFIER: [u8; 2] = [0x53, 0x57];

/// The headers of IPv4 and ICMP.
const HEADER_BYTES: usize = 28;

/// The nodes to ask through one network.
#[derive(Debug)]
pub(crate) struct StockSurvey {
    /// The namespace of a container on the network.
    pub(crate) netns: PathBuf,
    pub(crate) path: Path,
    pub(crate) vxlan_port: u16,
    pub(crate) mtu: u32,
    /// Some endpoints of each node, by the node's address.
    pub(crate) targets: BTreeMap<IpAddr, Vec<Ipv4Addr>>,
}

impl StockSurvey {
    /// A sentence for each node that does not answer.
    pub(crate) fn run(&self) -> Vec<String> {
        let open = || Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4));
        // The container may have ended.
        let Ok(socket) = netns::run_in(&self.netns, open) else { return Vec::new() };
        socket
            .and_then(|socket| self.faults(&socket))
            .unwrap_or_else(|error| vec![format!("the node can't ping Docker Engines: {error}")])
    }

    fn faults(&self, socket: &Socket) -> io::Result<Vec<String>> {
        let way = match self.path {
            Path::Plain => format!("UDP port {}", self.vxlan_port),
            Path::Encrypted => "ESP".to_owned(),
        };
        let mtu = self.mtu;
        let nodes = self.targets.keys().copied().collect();
        let failed =
            self.silent_nodes(socket, nodes, (mtu as usize).saturating_sub(HEADER_BYTES))?;
        let silent = self.silent_nodes(socket, failed.clone(), 0)?;
        let sentence = |node| {
            if silent.contains(&node) {
                format!(
                    "no answer from the node at {node}, {way}: a firewall probably drops the packets"
                )
            } else {
                format!(
                    "packets of {mtu} bytes to the node at {node} get lost, {way}: the path probably has a smaller MTU"
                )
            }
        };
        Ok(failed.into_iter().map(sentence).collect())
    }

    /// Those of the nodes that don't answer a ping with so much data.
    fn silent_nodes(
        &self,
        mut socket: &Socket,
        mut silent: BTreeSet<IpAddr>,
        data_bytes: usize,
    ) -> io::Result<BTreeSet<IpAddr>> {
        let request = request(data_bytes);
        let mut packet = [0; 128];
        for _ in 0..ATTEMPTS {
            for target in silent.iter().flat_map(|node| &self.targets[node]) {
                // A ping that can't be sent stays unanswered.
                let _ = socket.send_to(&request, &SocketAddr::from((*target, 0)).into());
            }
            let deadline = Instant::now() + PAUSE;
            while !silent.is_empty()
                && let Some(left) = deadline.checked_duration_since(Instant::now())
            {
                // A timeout of zero would mean none.
                socket.set_read_timeout(Some(left.max(Duration::from_millis(1))))?;
                let sender =
                    socket.read(&mut packet).ok().and_then(|length| replier(&packet[..length]));
                silent.retain(|node| sender.is_none_or(|it| !self.targets[node].contains(&it)));
            }
        }
        Ok(silent)
    }
}

/// An echo request without a sequence number. Its data is zeros, which don't change the checksum.
fn request(data_bytes: usize) -> Vec<u8> {
    let checksum = !(u16::from_be_bytes([ECHO_REQUEST, 0]) + u16::from_be_bytes(IDENTIFIER));
    let [high, low] = checksum.to_be_bytes();
    let mut request = vec![ECHO_REQUEST, 0, high, low, IDENTIFIER[0], IDENTIFIER[1], 0, 0];
    request.resize(request.len() + data_bytes, 0);
    request
}

/// The sender of an IPv4 packet that answers [`request`].
fn replier(packet: &[u8]) -> Option<Ipv4Addr> {
    let header_bytes = usize::from(packet.first()? & 0x0f) * 4;
    let [kind, _, _, _, identifier @ ..] = *packet.get(header_bytes..)?.first_chunk::<6>()?;
    let source = Ipv4Addr::from(*packet.get(12..)?.first_chunk::<4>()?);
    (kind == ECHO_REPLY && identifier == IDENTIFIER).then_some(source)
}

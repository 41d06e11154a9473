//! The sockets through which the monitor talks to other nodes: one on each path of each router.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use swarm_base::log::causes;
use swarm_network::netns;
use swarm_network::packet::{self, ArpSocket};
use swarm_proto::id::NetworkId;

use super::router::Router;
use crate::definition::Path;
use crate::node_number::NodeNumber;
use crate::probe::{self, FRAME_BYTES_MAX, Received};

/// The most frames that one step reads from a socket, so that a flood does not hold up changes.
const FRAMES_MAX: usize = 4096;

/// How long a new encrypted network carries no probes. The other nodes may not have this node's key yet, and WireGuard
/// repeats a failed handshake only after 5 s.
const SETTLING: Duration = Duration::from_secs(1);

/// The pause before a socket that could not be opened is tried again.
const RETRY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Sockets {
    by_tunnel: BTreeMap<(NetworkId, Path), Slot>,
    /// Closing a socket takes milliseconds, which must not be spent while the state is locked.
    unused: Vec<Link>,
}

#[derive(Debug)]
struct Slot {
    /// The inode of the router's namespace, and the index of its tunnel.
    identity: (u64, u32),
    tried_at: Instant,
    /// None if the socket could not be opened. The network then carries no frames.
    link: Option<Link>,
}

#[derive(Debug)]
pub(crate) struct Link {
    socket: ArpSocket,
    opened_at: Instant,
    has_frames: bool,
}

/// A frame from another node.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) network: NetworkId,
    pub(crate) path: Path,
    pub(crate) from: NodeNumber,
    pub(crate) content: Received,
}

impl Sockets {
    /// Keeps a socket for exactly these routers.
    pub(crate) fn follow<'a>(
        &mut self,
        now: Instant,
        routers: impl Iterator<Item = (&'a NetworkId, &'a Router)>,
    ) {
        let mut old = std::mem::take(&mut self.by_tunnel);
        let paths = |router| [Path::Plain, Path::Encrypted].map(|path| (router, path));
        for ((id, router), path) in routers.flat_map(paths) {
            let Some(index) = router.tunnel_index(path) else { continue };
            let key = (id.clone(), path);
            let identity = (router.inode, index);
            let known = old.get(&key).filter(|slot| slot.identity == identity);
            if known.is_some_and(|slot| slot.link.is_some() || now < slot.tried_at + RETRY) {
                self.by_tunnel.extend(old.remove_entry(&key));
                continue;
            }
            let socket = netns::run_in(&router.netns, || ArpSocket::open(index)).flatten();
            if let (Err(error), None) = (&socket, known) {
                tracing::warn!(network.id = %id, error = causes(error), "can't probe other nodes");
            }
            let link = socket.ok().map(|socket| Link { socket, opened_at: now, has_frames: false });
            self.by_tunnel.insert(key, Slot { identity, tried_at: now, link });
        }
        self.unused.extend(old.into_values().filter_map(|slot| slot.link));
    }

    /// The socket on one path of a network, if it is open.
    pub(crate) fn get(&self, id: &str, path: Path) -> Option<&Link> {
        self.by_tunnel.get(&(id.into(), path))?.link.as_ref()
    }

    /// Sends a frame if that socket is open.
    pub(crate) fn send(&self, id: &str, path: Path, frame: &[u8]) {
        // A frame that can't be sent is like one that is lost on its way.
        let _ = self.get(id, path).map(|link| link.socket.send(frame));
    }

    /// The frames that were waiting at the last poll.
    pub(crate) fn take_arrivals(&mut self, own: NodeNumber) -> Vec<Arrival> {
        let arrivals = self.links_mut().flat_map(|((network, path), link)| {
            let frames = link.take_frames(own).into_iter();
            frames.map(|(from, content)| Arrival {
                network: network.clone(),
                path: *path,
                from,
                content,
            })
        });
        arrivals.collect()
    }

    fn links_mut(&mut self) -> impl Iterator<Item = (&(NetworkId, Path), &mut Link)> {
        self.by_tunnel.iter_mut().filter_map(|(key, slot)| Some((key, slot.link.as_mut()?)))
    }

    /// Blocks until a frame arrives, or until the deadline.
    pub(crate) fn wait(&mut self, deadline: Instant) {
        self.unused.clear();
        self.poll(deadline.saturating_duration_since(Instant::now()));
    }

    /// Notes which sockets have frames.
    pub(crate) fn poll(&mut self, time_max: Duration) {
        let ready = packet::wait(self.links_mut().map(|(_, link)| &link.socket), time_max);
        self.links_mut().zip(ready).for_each(|((_, link), is_ready)| link.has_frames = is_ready);
    }
}

impl Link {
    pub(crate) fn is_settled(&self, now: Instant, path: Path) -> bool {
        path == Path::Plain || now >= self.opened_at + SETTLING
    }

    fn take_frames(&mut self, own: NodeNumber) -> Vec<(NodeNumber, Received)> {
        if !std::mem::take(&mut self.has_frames) {
            return Vec::new();
        }
        let mut buffer = [0; FRAME_BYTES_MAX];
        let next = || self.socket.receive(&mut buffer).map(|frame| probe::parse(own, frame));
        std::iter::from_fn(next).take(FRAMES_MAX).flatten().collect()
    }
}

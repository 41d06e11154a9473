//! Limits connections of peers that have shown no certificate of this swarm, per address and in total. A connection
//! over a limit closes the oldest one: of the same address, or of the address with the most connections.
//!
//! A node needs its connection only briefly to join, so the connections that get closed are those of a flood. A member
//! counts as anonymous until its handshake is done. That takes milliseconds, so a flood from another address does not
//! affect it.

use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures::task::AtomicWaker;
use nix::sys::resource::{Resource, getrlimit};
use parking_lot::Mutex;

/// The limit per address. A whole site may share one address and start its machines together. Each joining node needs a
/// connection for a tenth of a second, or for a second or two when a thousand join at once and the managers have to
/// sign a thousand certificates.
const PER_ADDRESS_MAX: usize = 1024;
/// The limit in total, at about 30 KiB per connection.
const TOTAL_MAX: usize = 2048;
/// Anonymous peers may use at most this fraction of the process's file descriptors, if that is less: members, the API
/// and the log need the rest.
const FILES_DIVISOR: usize = 4;
/// An IPv6 user usually controls the whole /64 network.
const NETWORK: Ipv6Addr = Ipv6Addr::new(0xffff, 0xffff, 0xffff, 0xffff, 0, 0, 0, 0);

/// Counts the anonymous connections.
#[derive(Debug)]
pub(crate) struct AnonymousPeers {
    per_address_max: usize,
    max: usize,
    connections: Mutex<VecDeque<(IpAddr, Weak<PeerSlot>)>>,
}

/// The slot that an open connection of an anonymous peer occupies.
#[derive(Debug, Default)]
pub(crate) struct PeerSlot {
    is_evicted: AtomicBool,
    waker: AtomicWaker,
}

impl AnonymousPeers {
    /// Limits that fit this process's limit on open files.
    pub(crate) fn new() -> Self {
        let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft);
        let max = TOTAL_MAX.min(usize::try_from(files).unwrap_or(usize::MAX) / FILES_DIVISOR);
        Self::bounded(PER_ADDRESS_MAX.min(max / 2), max)
    }

    fn bounded(per_address_max: usize, max: usize) -> Self {
        Self { per_address_max, max, connections: Mutex::default() }
    }

    /// Counts a new connection until the returned value is dropped.
    pub(crate) fn admit(&self, address: IpAddr) -> Arc<PeerSlot> {
        let address = counted_address(address);
        let slot = Arc::new(PeerSlot::default());
        let mut connections = self.connections.lock();
        connections.retain(|(_, known)| known.strong_count() > 0);
        let same_address = connections.iter().filter(|(other, _)| *other == address).count();
        let full_address = if same_address >= self.per_address_max {
            Some(address)
        } else if connections.len() >= self.max {
            most_frequent(connections.iter().map(|(address, _)| *address))
        } else {
            None
        };
        let oldest = full_address.and_then(|full_address| {
            let at = connections.iter().position(|(address, _)| *address == full_address)?;
            connections.remove(at)?.1.upgrade()
        });
        if let Some(oldest) = oldest {
            oldest.evict();
        }
        connections.push_back((address, Arc::downgrade(&slot)));
        slot
    }
}

/// The address to count by: a whole /64 network for IPv6.
fn counted_address(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => (address & NETWORK).into(),
        address => address,
    }
}

fn most_frequent(addresses: impl Iterator<Item = IpAddr>) -> Option<IpAddr> {
    let mut counts: HashMap<IpAddr, usize> = HashMap::new();
    for address in addresses {
        *counts.entry(address).or_default() += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(address, _)| address)
}

impl PeerSlot {
    /// Whether the connection has to be closed. The context is woken when that changes.
    pub(crate) fn is_evicted(&self, cx: &Context<'_>) -> bool {
        self.waker.register(cx.waker());
        self.is_evicted.load(Ordering::Acquire)
    }

    /// Resolves when the connection has to be closed.
    pub(crate) async fn evicted(&self) {
        poll_fn(|cx| if self.is_evicted(cx) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    fn evict(&self) {
        self.is_evicted.store(true, Ordering::Release);
        self.waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    /// Admits these addresses in turn. Returns the indexes of the connections that were closed.
    fn evicted(peers: &AnonymousPeers, addresses: &[&str]) -> Vec<usize> {
        let address = |text: &&str| text.parse().expect("an address");
        let slots: Vec<_> = addresses.iter().map(|text| peers.admit(address(text))).collect();
        let cx = Context::from_waker(Waker::noop());
        let evicted = slots.iter().enumerate().filter(|(_, slot)| slot.is_evicted(&cx));
        evicted.map(|(number, _)| number).collect()
    }

    #[test]
    fn a_connection_over_the_limit_evicts_the_oldest_of_the_busiest_address() {
        let a = "10.0.0.1";
        let b = "10.0.0.2";
        let c = "10.0.0.3";
        for (addresses, expect) in [
            (vec![a, b, a], vec![]),
            // Three from one address.
            (vec![a, b, a, a], vec![0]),
            (vec![a, b, a, a, a], vec![0, 2]),
            (vec!["::ffff:10.0.0.1", b, a, a], vec![0]),
            (vec!["fe80::1", b, "fe80::2", "fe80::3"], vec![0]),
            (vec!["2001:db8:0:1::1", b, "2001:db8:0:2::1", "2001:db8:0:3::1"], vec![]),
            // Five in total: an address with a single connection keeps it.
            (vec![c, a, a, b, "10.0.0.4"], vec![1]),
        ] {
            assert_eq!(
                evicted(&AnonymousPeers::bounded(2, 4), &addresses),
                expect,
                "{addresses:?}"
            );
        }
    }

    #[test]
    fn closed_connections_do_not_count() {
        let peers = AnonymousPeers::bounded(2, 2);
        for _ in 0..5 {
            assert!(evicted(&peers, &["10.0.0.1", "10.0.0.1"]).is_empty());
        }
    }
}

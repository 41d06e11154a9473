//! Simulates how a node follows the endpoints of its overlay networks: it applies frames in order, which takes time,
//! and acknowledges them.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::endpoints::{EndpointRecord, Frame, ServiceRecord};

use crate::env::{Call, Effect, Env, Timer};
use crate::net::ConnId;
use crate::violation::violation;
use crate::worker::Worker;

/// What a node's kernel and DNS server know. It survives the agent, but not a power cut.
#[derive(Debug, Default)]
pub(crate) struct FollowerView {
    /// The sequence of the last frame.
    pub(crate) sequence: u64,
    pub(crate) own_number: u32,
    /// The addresses of nodes, by number.
    pub(crate) peers: BTreeMap<u32, String>,
    /// The nodes whose key for encrypted networks is known.
    pub(crate) with_key: BTreeSet<u32>,
    pub(crate) networks: BTreeMap<String, NetworkView>,
}

/// The records of one network.
#[derive(Debug, Default)]
pub(crate) struct NetworkView {
    pub(crate) services: BTreeMap<String, ServiceRecord>,
    pub(crate) endpoints: BTreeMap<u32, EndpointRecord>,
}

impl FollowerView {
    /// The endpoint with this address.
    pub(crate) fn endpoint(&self, network: &str, address: u32) -> Option<&EndpointRecord> {
        self.networks.get(network)?.endpoints.get(&address)
    }

    fn apply(&mut self, frame: Frame) {
        if frame.is_snapshot {
            *self = Self::default();
        }
        self.sequence = frame.sequence;
        if frame.own_number != 0 {
            self.own_number = frame.own_number;
        }
        self.networks.retain(|id, _| !frame.removed_networks.contains(id));
        self.peers.retain(|number, _| !frame.removed_peers.contains(number));
        for peer in &frame.peers {
            if peer.wireguard_key.is_empty() {
                self.with_key.remove(&peer.number);
            } else {
                self.with_key.insert(peer.number);
            }
        }
        self.with_key.retain(|number| !frame.removed_peers.contains(number));
        self.peers.extend(frame.peers.into_iter().map(|peer| (peer.number, peer.address)));
        for update in frame.networks {
            if update.definition.is_some() {
                self.networks.remove(&update.id);
            }
            let NetworkView { services, endpoints } = self.networks.entry(update.id).or_default();
            services.retain(|id, _| !update.removed_services.contains(id));
            endpoints.retain(|address, _| !update.removed_endpoints.contains(address));
            services.extend(update.services.into_iter().map(|record| (record.id.clone(), record)));
            endpoints.extend(update.endpoints.into_iter().map(|record| (record.address, record)));
        }
    }
}

impl Worker {
    /// Receives a frame. Some take longer to apply than the managers wait.
    pub(crate) fn receive_frame(&mut self, env: &mut Env, conn: ConnId, frame: Frame) {
        let committed = env.checks.published.check(&frame);
        env.checks
            .expect(committed.map_err(|violation| violation!("worker {}: {violation}", self.id)));
        let Some(session) = self.session_on(conn) else { return };
        session.frames.push(frame);
        if session.frames.len() == 1 {
            let is_slow = env.has_faults && env.random.chance(50);
            let pause = env.random.millis(1, if is_slow { 3000 } else { 30 });
            self.timer(env, pause, Timer::Apply(conn));
        }
    }

    /// Applies the frames that have arrived.
    pub(crate) fn apply_frames(&mut self, env: &mut Env, conn: ConnId) {
        let Some(session) = self.session_on(conn) else { return };
        let frames = std::mem::take(&mut session.frames);
        let is_wanted = frames.iter().any(|frame| frame.wants_acknowledgement);
        let view = env.checks.views.entry(self.node_id()).or_default();
        frames.into_iter().for_each(|frame| view.apply(frame));
        let sequence = view.sequence;
        env.note(format_args!("worker {} applies frame {sequence}", self.id));
        if is_wanted {
            let call = Call::Acknowledge { session_id: self.session_id.clone(), sequence };
            env.effects.push(Effect::Call { conn, call });
        }
    }
}

//! A member's transport: collects its outgoing messages, and in a rough run has its lanes and measures round trips.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarm_manager::{IN_FLIGHT_MAX, Lane};
use swarm_raft::{Delays, Outgoing, Transport};

use crate::env::Env;
use crate::link::Link;
use crate::options::Bug;
use crate::rough::Roughness;

/// The pause between two measurements, as in the managers' transport.
const MEASUREMENT_PAUSE: Duration = Duration::from_millis(200);

/// The transport. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Outbox(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    messages: Vec<Outgoing>,
    links: BTreeMap<(u64, Lane), Link>,
    /// The round trips to each member, and when the last one ended.
    round_trips: BTreeMap<u64, (Delays, Duration)>,
}

impl Transport for Outbox {
    fn send(&self, messages: Vec<Outgoing>) {
        self.0.lock().messages.extend(messages);
    }

    fn round_trip(&self) -> Duration {
        let state = self.0.lock();
        state.round_trips.values().map(|(delays, _)| delays.usual()).max().unwrap_or_default()
    }
}

impl Outbox {
    pub(crate) fn take(&self) -> Vec<Outgoing> {
        std::mem::take(&mut self.0.lock().messages)
    }

    /// Puts a message on its lane. Returns how long it takes to arrive, or `None` if the lane's queue is full.
    pub(crate) fn carry(
        &self,
        env: &mut Env,
        roughness: Roughness,
        to: u64,
        body: &[u8],
    ) -> Option<Duration> {
        let state = &mut *self.0.lock();
        let lane = Lane::of(body);
        let window = if env.options.bug == Some(Bug::AwaitEachReceipt) { 1 } else { IN_FLIGHT_MAX };
        let link = state.links.entry((to, lane)).or_insert_with(|| Link::new(lane, window));
        let passage = link.send(env.now, roughness, &mut env.random)?;
        if lane == Lane::Small && env.options.bug != Some(Bug::AssumeLocalNetwork) {
            let (delays, measured_at) = state.round_trips.entry(to).or_default();
            if passage.departure >= *measured_at + MEASUREMENT_PAUSE {
                delays.note(passage.receipt - passage.departure);
                *measured_at = passage.receipt;
            }
        }
        Some(passage.arrival - env.now)
    }
}

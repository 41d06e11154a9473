//! Simulates the driver of the dispatcher's publisher: rounds, frames, acknowledgements and held tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use swarm_dispatcher::{Cursor, HeldTasks, Publisher, Wakeups};
use swarm_proto::endpoints::Frame;
use swarm_proto::id::NodeId;
use swarm_store::{Commit, Error, Store, Tables};

use crate::env::{Answer, Effect, Env};
use crate::net::ConnId;
use crate::options::Bug;

/// The publisher of one term, and its streams.
pub(crate) struct Publishing {
    publisher: Publisher,
    streams: BTreeMap<ConnId, Stream>,
    /// The end of the pause after the last round.
    next_round: Duration,
    /// The nodes whose assignments have to be checked again.
    released: BTreeSet<NodeId>,
}

struct Stream {
    node_id: NodeId,
    cursor: Cursor,
    is_woken: bool,
}

impl Publishing {
    pub(crate) fn begin(env: &Env, tables: &Tables) -> Self {
        Self {
            publisher: Publisher::new(env.instant(), tables),
            streams: BTreeMap::new(),
            next_round: env.now,
            released: BTreeSet::new(),
        }
    }

    pub(crate) fn follow(&mut self, conn: ConnId, node_id: NodeId) {
        let cursor = Cursor::new(node_id.clone());
        self.streams.insert(conn, Stream { node_id, cursor, is_woken: true });
    }

    pub(crate) fn close(&mut self, conn: ConnId) {
        self.streams.remove(&conn);
    }

    pub(crate) fn observe(&mut self, commit: &Commit) {
        self.publisher.observe(commit);
    }

    pub(crate) fn acknowledge(&mut self, env: &Env, node_id: &NodeId, sequence: u64) {
        let wakeups = self.publisher.acknowledge(env.instant(), node_id, sequence);
        self.wake(wakeups);
    }

    pub(crate) fn held_tasks(&mut self, env: &Env, node_id: &NodeId, tables: &Tables) -> HeldTasks {
        match env.options.bug {
            Some(Bug::StopWithoutDrain) => HeldTasks::new(),
            _ => self.publisher.held_tasks(node_id, tables),
        }
    }

    /// Runs a round if one is due, and sends frames. Returns the nodes whose assignments may have changed.
    pub(crate) fn work(&mut self, env: &mut Env, store: &Store) -> BTreeSet<NodeId> {
        if env.options.bug == Some(Bug::PublishProposed)
            && let Ok((tables, _)) = store.propose(|tx| Ok::<_, Error>(tx.tables().clone()))
        {
            self.publisher.observe(&Commit { tables, changes: Arc::new([]), resync: true });
        }
        if self.next_round <= env.now {
            let wakeups = self.publisher.publish(env.instant());
            // Sometimes as long as in a large cluster.
            if !wakeups.followers.is_empty() && env.random.chance(200) {
                self.next_round = env.now + env.random.millis(1, 500);
            }
            self.wake(wakeups);
        }
        let wakeups = self.publisher.tick(env.instant());
        self.wake(wakeups);
        let is_hasty = env.options.bug == Some(Bug::ReuseAtOnce);
        store.note_followed(if is_hasty { u64::MAX } else { self.publisher.applied_version() });
        for (conn, stream) in self.streams.iter_mut().filter(|(_, stream)| stream.is_woken) {
            stream.is_woken = false;
            let Some(frame) = self.publisher.next_frame(&mut stream.cursor) else { continue };
            let frame = Frame::decode(frame.parts.concat().as_slice()).expect("a frame decodes");
            if env.options.bug == Some(Bug::LoseAdditions) && !frame.wants_acknowledgement {
                continue;
            }
            env.effects.push(Effect::Answer { conn: *conn, answer: Answer::Frame(frame.into()) });
        }
        std::mem::take(&mut self.released)
    }

    fn wake(&mut self, wakeups: Wakeups) {
        for stream in self.streams.values_mut() {
            stream.is_woken |= wakeups.followers.contains(&stream.node_id);
        }
        self.released.extend(wakeups.released);
    }
}

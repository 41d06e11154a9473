//! Receives a snapshot into the spare side of a standby. The side gets the new ID only when all of it is on the disk.

use std::io::{Read, Write};

use swarm_blocking::BlockingStream;
use swarm_files::durable;
use swarm_peer::Subject;
use swarm_proto::copies::Errand;
use swarm_proto::standby::Snapshot;
use swarm_slot_copies::node::{Change, Conflict, Side, Sides};
use swarm_volume_copy::{Pass, Wire};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use super::Turn;
use crate::container::local_volumes::error::VolumeError;
use crate::container::local_volumes::{LocalVolumes, PATIENCE};

/// One pass into a side.
struct Fetch {
    volumes: LocalVolumes,
    turn: Turn,
    snapshot: Snapshot,
    side: Side,
    copy_id: String,
}

impl LocalVolumes {
    /// Runs the errand `FETCH`.
    pub(in crate::container::local_volumes) async fn fetch_standby(
        &self,
        errand: Errand,
    ) -> Result<(), VolumeError> {
        if let Some(fence) = &errand.fence {
            self.witness(fence);
        }
        let snapshot = errand.snapshot.unwrap_or_default();
        let slot = snapshot.slot.clone();
        let turn = self.standbys.turn(&slot).await;
        let volumes = self.standby_volumes(&slot);
        let sides = Sides::new(&slot, &volumes);
        // The data has not changed since this node got it.
        if sides.best(&errand.new_id).and_then(|side| sides.copy_id(side)) == Some(&errand.new_id) {
            return Ok(());
        }
        let side = sides.spare(&errand.kept_id);
        let fetch = Fetch { volumes: self.clone(), turn, snapshot, side, copy_id: errand.new_id };
        let source_id = errand.current.unwrap_or_default().node_id;
        self.within_reserve(&slot, side, fetch.run(&source_id)).await
    }
}

impl Fetch {
    async fn run(self, source_id: &str) -> Result<(), VolumeError> {
        let subject = Subject::Snapshot(self.snapshot.clone());
        let stream = self.volumes.peers.open(source_id, subject).await?;
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let mut wire = Wire::new(BlockingStream::new(stream, PATIENCE, cancel));
        spawn_blocking(move || self.receive(&mut wire)).await?
    }

    fn receive(mut self, wire: &mut Wire<impl Read + Write>) -> Result<(), VolumeError> {
        let Snapshot { slot, volume_names, .. } = &self.snapshot;
        let headers = wire.announced(Pass::Final)?;
        let mut expected: Vec<_> = volume_names.iter().collect();
        expected.sort();
        if !headers.iter().map(|header| &header.name).eq(expected) {
            return Err(Conflict::UnexpectedVolumes.into());
        }
        let replicas = self.volumes.open_side(&mut self.turn, slot, self.side, &headers)?;
        for replica in replicas.values() {
            replica.receive(wire, &mut |_| {})?;
        }
        if let Some(replica) = replicas.values().next() {
            durable::flush_file_system(&replica.data())?;
        }
        let complete =
            |name: &String| self.side.complete_volume(slot, name, &self.copy_id, replicas.len());
        self.volumes.apply(
            replicas.keys().map(complete).map(|it| Change::SetMarks(it.name, it.marks)).collect(),
        )
    }
}

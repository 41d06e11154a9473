//! etcd's snapshot files: a checksum, and a snapshot whose data is sealed.

use prost::Message;
use swarm_ca::SecretKey;
use swarm_proto::raftpb::Snapshot;

use crate::sealed;

pub(crate) const EXTENSION: &str = "snap";

#[derive(Message)]
struct SnapshotFile {
    #[prost(uint32, optional, tag = "1")]
    checksum: Option<u32>,
    #[prost(bytes = "vec", optional, tag = "2")]
    snapshot: Option<Vec<u8>>,
}

/// The index and the term of a snapshot's last entry; zeros without a snapshot.
pub(crate) fn position(snapshot: Option<&Snapshot>) -> (u64, u64) {
    let metadata = snapshot.and_then(|snapshot| snapshot.metadata.as_ref());
    metadata.map_or((0, 0), |metadata| (metadata.index(), metadata.term()))
}

/// The name of a snapshot's file. Newer snapshots come later in the order of names.
pub(crate) fn file_name(snapshot: &Snapshot) -> String {
    let (index, term) = position(Some(snapshot));
    format!("{term:016x}-{index:016x}.{EXTENSION}")
}

pub(crate) fn decode(bytes: &[u8], keys: &[SecretKey]) -> Option<Snapshot> {
    let file = SnapshotFile::decode(bytes).ok()?;
    let intact = Some(file.snapshot()).filter(|bytes| crc32c::crc32c(bytes) == file.checksum());
    let snapshot = Snapshot::decode(intact?).ok()?;
    Some(Snapshot { data: Some(sealed::open(snapshot.data(), keys)?), ..snapshot })
}

pub(crate) fn encode(snapshot: &Snapshot, key: &SecretKey) -> Vec<u8> {
    let data = Some(sealed::seal(snapshot.data(), Some(key)));
    let bytes = Snapshot { data, metadata: snapshot.metadata.clone() }.encode_to_vec();
    SnapshotFile { checksum: Some(crc32c::crc32c(&bytes)), snapshot: Some(bytes) }.encode_to_vec()
}

//! Makes snapshots of the layers that other builds have made. Their files stay in the image store.

use swarm_base::error::Result;
use swarm_image::{Assembly, Digest};

use super::record::{self, Layer, Record};
use super::{Cache, Held};
use crate::copy;

impl Cache {
    /// The snapshot that [`import`](Self::import) would add again, whatever its key is.
    pub(crate) fn find_imported(&self, wanted: &Record, diff_id: Option<&Digest>) -> Option<Held> {
        let mut state = self.state();
        let (id, _) = state.entries.iter().find(|(_, entry)| {
            let record = &entry.record;
            record.created == wanted.created
                && record.content == wanted.content
                && record.parent == wanted.parent
                && record.is_empty == diff_id.is_none()
                && record.layer.as_ref().map(|layer| &layer.diff_id) == diff_id
        })?;
        let id = id.clone();
        self.hold(&mut state, &id)
    }

    /// Whether a snapshot of such an instruction was made on `parent` after `time`, in nanoseconds since 1970.
    pub(crate) fn has_step_after(
        &self,
        parent: Option<&str>,
        instruction: &str,
        time: u64,
    ) -> bool {
        let description = record::shortened(instruction);
        self.state().entries.values().map(|entry| &entry.record).any(|record| {
            record.created > time
                && record.parent.as_deref() == parent
                && record.description == description
        })
    }

    /// Adds a snapshot with the top one of `layers`, or an empty one. This blocks.
    pub(crate) fn import(&self, mut record: Record, layers: Option<&Assembly>) -> Result<Held> {
        let draft = self.draft()?;
        // No other entry's removal may unpin the layer before this entry is known.
        let _maintaining = self.maintaining();
        match layers.zip(layers.and_then(|layers| layers.added_layers().last())) {
            Some((layers, diff_id)) => {
                let (chain, size_bytes) = layers.pin_top()?;
                record.layer = Some(Layer { diff_id: diff_id.clone(), chain });
                record.size_bytes = size_bytes;
            }
            None => {
                copy::create_root(&draft.files())?;
                record.is_empty = true;
            }
        }
        self.publish(&draft, record)
    }
}

//! Turns snapshots into layers of the image store. Their files move there, so they are on the disk only once.

use swarm_base::error::{Result, io as io_error};
use swarm_image::Assembly;
use tokio_util::sync::CancellationToken;

use super::record::Layer;
use super::{Cache, Held};
use crate::files::Stack;

impl Cache {
    /// Makes sure that the store has the layers of a stack. This blocks.
    pub(crate) fn assemble(&self, stack: &Stack, cancel: &CancellationToken) -> Result<Assembly> {
        let mut assembly = Assembly::new(self.engine().images(), stack.base.as_deref());
        let mut layers = stack.layers().peekable();
        // A build that the cache has in full does not wait for the exports of others.
        while layers.next_if(|snapshot| push_stored(&mut assembly, snapshot)).is_some() {}
        if layers.peek().is_none() {
            return Ok(assembly);
        }
        let _exporting = self.0.exporting.lock();
        for snapshot in layers {
            if push_stored(&mut assembly, snapshot) {
                continue;
            }
            // A snapshot that has moved is copied if the store has its layer on top of other layers only.
            let (directory, is_own) = snapshot.directory();
            let (diff_id, chain) = assembly.push_directory(&directory, is_own, cancel)?;
            if is_own {
                // Before the move, so that the record always leads to the files.
                snapshot.with_entry(|entry| entry.record.layer = Some(Layer { diff_id, chain }));
                self.save(&snapshot.id).map_err(io_error("updating the build cache"))?;
            }
        }
        assembly.flush()?;
        let _moving = self.0.moving.write();
        assembly.store_layers()?;
        Ok(assembly)
    }
}

fn push_stored(assembly: &mut Assembly, snapshot: &Held) -> bool {
    let layer = snapshot.with_entry(|entry| entry.record.layer.clone()).flatten();
    layer.is_some_and(|layer| assembly.push_stored(&layer.diff_id))
}

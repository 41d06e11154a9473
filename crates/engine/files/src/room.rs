//! Lets code that writes many files ask for room, without knowing what may be removed.

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::footprint::Footprint;
use crate::space::Space;

/// A stream's room is checked after this many bytes.
const STRIDE_BYTES: usize = 256 << 10;
/// The most that so much of an archive can take: a block and an inode for each header.
const STRIDE_FOOTPRINT: Footprint = Footprint { bytes: 2 << 20, inodes: 512 };

type Reclaim = Box<dyn Fn(Footprint) + Send + Sync>;

/// The room on the disk that has a directory. Clones share it.
#[derive(Clone)]
pub struct Room {
    directory: PathBuf,
    reclaim: Arc<OnceLock<Reclaim>>,
    times_full: Arc<AtomicU64>,
}

impl Room {
    /// Nothing is removed until [`reclaim_with`](Self::reclaim_with) is called.
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, reclaim: Arc::default(), times_full: Arc::default() }
    }

    /// Sets the function that removes files until its argument fits. Only the first call has an effect.
    pub fn reclaim_with(&self, reclaim: impl Fn(Footprint) + Send + Sync + 'static) {
        let _ = self.reclaim.set(Box::new(reclaim));
    }

    /// The present state of the disk; all zeros if it can't be measured.
    pub fn space(&self) -> Space {
        let space = Space::at(&self.directory).unwrap_or_default();
        self.times_full.fetch_add(space.is_full().into(), Ordering::Relaxed);
        space
    }

    /// How often [`space`](Self::space) has found the disk full. By the time that a writer looks for the cause of its
    /// failure, there may be room again.
    pub fn times_full(&self) -> u64 {
        self.times_full.load(Ordering::Relaxed)
    }

    /// Makes room for files, so that they don't fill the disk. Returns whether that has worked.
    pub fn make(&self, files: Footprint) -> bool {
        let space = self.space();
        let wanted = files + space.useful_room();
        if space.total_bytes == 0 || space.fits(wanted) {
            return true;
        }
        self.reclaim.get().into_iter().for_each(|reclaim| reclaim(wanted));
        self.space().fits(wanted)
    }

    /// Makes room while a stream of unknown length is read and stored.
    pub fn ahead_of<R: Read>(&self, stream: R) -> impl Read + use<R> {
        Stream { stream, room: self.clone(), unchecked_bytes: 0 }
    }
}

struct Stream<R> {
    stream: R,
    room: Room,
    /// How much may be read before the next check.
    unchecked_bytes: usize,
}

impl<R: Read> Read for Stream<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unchecked_bytes == 0 {
            // Once nothing is left to remove, asking again would only cost time.
            self.unchecked_bytes =
                if self.room.make(STRIDE_FOOTPRINT) { STRIDE_BYTES } else { usize::MAX };
        }
        let length = buffer.len().min(self.unchecked_bytes);
        let count = self.stream.read(&mut buffer[..length])?;
        self.unchecked_bytes -= count;
        Ok(count)
    }
}

//! Repeats a step that has filled the disk, after the node has made room. Nobody knows beforehand what a step needs.

use swarm_blocking::blocking;
use swarm_files::footprint::Footprint;

use crate::job::Job;
use crate::{Failure, Reporter};

/// The second attempt asks for twice the room that the first one had, and the third for all that can be freed.
const GROWTH: [u64; 2] = [2, u64::MAX];
const NOTE: &str = "The disk was full. The node has made room, and runs this step again.\n";
const LAST_NOTE: &str = "The disk was full, and the node has nothing left to remove.\n";

pub(super) async fn with_room<T, Attempt: Future<Output = Result<T, Failure>>>(
    job: &Job,
    reporter: &Reporter,
    attempt: impl Fn() -> Attempt,
) -> Result<T, Failure> {
    let room = job.engine.images().room();
    for factor in GROWTH {
        let before = room.space();
        let failure = match attempt().await {
            Err(failure) if failure.is_full_disk() && !job.cancel.is_cancelled() => failure,
            outcome => return outcome,
        };
        job.engine.scratch().finish_removals().await;
        let wanted = if before.lacks_inodes() {
            Footprint { bytes: 0, inodes: before.free_inodes.saturating_mul(factor) }
        } else {
            Footprint { bytes: before.free_bytes.saturating_mul(factor), inodes: 0 }
        };
        let own = room.clone();
        blocking(move || Ok(own.make(wanted))).await?;
        let after = room.space().with(before.useful_room());
        if after.free_bytes <= before.free_bytes && after.free_inodes <= before.free_inodes {
            reporter.output(true, LAST_NOTE.into()).await;
            return Err(failure);
        }
        reporter.output(true, NOTE.into()).await;
    }
    attempt().await
}

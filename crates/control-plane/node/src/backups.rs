//! A manager's automatic backups: it writes one to a directory at each interval.
//!
//! Every manager with a backup directory keeps its own, whether or not it is the leader. A backup on only one machine
//! would be lost with that machine.

use std::error::Error as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_blocking::user_path::{self, ANSWER_MAX};
use swarm_manager::{BackupDirectory, BackupError, BackupSource};
use tracing::{info, warn};

use crate::manager_supervisor::ManagerSupervisor;

/// A failure may resolve itself when a leader is elected or the disk has free space again.
const RETRY: Duration = Duration::from_secs(60);
/// An election takes less than this, also after the daemon's start.
const ELECTION: Duration = Duration::from_secs(5);
/// How often to check whether this node is a manager.
const WAIT: Duration = Duration::from_secs(1);

/// Keeps backups until the future is dropped.
pub(crate) async fn run_backups(supervisor: Arc<ManagerSupervisor>, directory: BackupDirectory) {
    let mut is_awaiting_leader = false;
    loop {
        let Some(source) = supervisor.backups().await else {
            tokio::time::sleep(WAIT).await;
            continue;
        };
        let due_in = due_in(&directory, source.cluster_id()).await;
        if !due_in.is_zero() {
            // The node may stop being a manager in the meantime, and the clock may be adjusted.
            tokio::time::sleep(due_in.min(RETRY)).await;
            continue;
        }
        match save_backup(&source, directory.clone()).await {
            Ok(()) => is_awaiting_leader = false,
            Err(BackupError::NoLeader(_)) if !is_awaiting_leader => {
                is_awaiting_leader = true;
                tokio::time::sleep(ELECTION.min(directory.interval)).await;
            }
            Err(error) => {
                warn_of_failure(&directory, &error);
                tokio::time::sleep(RETRY.min(directory.interval)).await;
            }
        }
    }
}

/// The time until the next attempt. The directory is often on a file server, which may be away.
async fn due_in(directory: &BackupDirectory, cluster_id: &str) -> Duration {
    let own = directory.clone();
    let cluster_id = cluster_id.to_owned();
    let look = move || own.due_in(&cluster_id, SystemTime::now());
    user_path::call(&directory.path, ANSWER_MAX, look).await.unwrap_or_else(|error| {
        warn!(folder = %directory.path.display(), %error, "backup failed");
        RETRY
    })
}

fn warn_of_failure(directory: &BackupDirectory, error: &BackupError) {
    let cause = error.source().map(tracing::field::display);
    warn!(folder = %directory.path.display(), %error, cause, "backup failed");
}

async fn save_backup(source: &BackupSource, directory: BackupDirectory) -> Result<(), BackupError> {
    let (backup, file) = source.file(None).await?;
    let saved = tokio::task::spawn_blocking(move || directory.add(&backup, &file));
    let path = saved.await.map_err(|_| BackupError::Seal)??;
    info!(file = %path.display(), "saved a backup");
    Ok(())
}

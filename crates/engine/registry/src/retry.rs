//! How often a layer's transfer is tried, and the pause between the attempts.

use std::time::Duration;

use swarm_image::Progress;

/// dockerd's limit for uploads.
pub(super) const ATTEMPTS_MAX: u32 = 5;

/// Counts down as dockerd does: five seconds longer after each attempt.
pub(super) async fn wait(id: &str, attempt: u32, progress: &Progress) {
    for left in (1..=attempt * 5).rev() {
        let plural = if left == 1 { "" } else { "s" };
        progress.step(id, format!("Retrying in {left} second{plural}")).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

//! Decides when the managers get a new report. Each is a write to the swarm's log, and may need a walk of the data root.

use std::time::{Duration, Instant};

use swarm_engine::Engine;
use swarm_files::space::Space;
use swarm_proto::v1::DiskReport;
use swarm_proto::v1::disk_report::Level;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::survey::{self, Survey};

/// How long a new level waits for a survey. The scheduler needs the level soon.
const SURVEY_WAIT_MAX: Duration = Duration::from_millis(500);
/// A pause of this many times its duration follows each survey.
const PAUSE_FACTOR: u32 = 50;
/// At the same level, a survey is repeated after the first time if the use has changed, and after the second in any case.
const REFRESH_MIN: Duration = Duration::from_secs(10);
const REFRESH_MAX: Duration = Duration::from_hours(1);

/// The latest measurement.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Condition {
    pub(crate) level: Level,
    pub(crate) space: Space,
    pub(crate) lacks_inodes: bool,
    pub(crate) time_left: Option<Duration>,
}

pub(crate) async fn run(
    engine: &Engine,
    conditions: watch::Receiver<Condition>,
    report: &watch::Sender<Option<DiskReport>>,
) {
    let (survey, surveys) = watch::channel(None);
    tokio::join!(
        keep_surveyed(engine, conditions.clone(), survey),
        publish(engine, conditions, surveys, report)
    );
}

async fn keep_surveyed(
    engine: &Engine,
    mut conditions: watch::Receiver<Condition>,
    survey: watch::Sender<Option<Survey>>,
) {
    while let Ok(before) =
        conditions.wait_for(|now| now.level != Level::Roomy).await.map(|now| *now)
    {
        let began = Instant::now();
        survey.send_replace(Survey::take(engine).await);
        tokio::time::sleep(began.elapsed() * PAUSE_FACTOR).await;
        let is_outdated = |now: &Condition| {
            let has_changed = now.space.used_percent() != before.space.used_percent();
            now.level != before.level
                || began.elapsed() >= if has_changed { REFRESH_MIN } else { REFRESH_MAX }
        };
        if conditions.wait_for(is_outdated).await.is_ok_and(|now| now.level == Level::Roomy) {
            survey.send_replace(None);
        }
    }
}

async fn publish(
    engine: &Engine,
    mut conditions: watch::Receiver<Condition>,
    mut surveys: watch::Receiver<Option<Survey>>,
    report: &watch::Sender<Option<DiskReport>>,
) {
    let mut reported = Level::Roomy;
    loop {
        let new_level = async {
            let _ = conditions.wait_for(|now| now.level != reported).await.map(drop);
            tokio::time::sleep(SURVEY_WAIT_MAX).await;
        };
        // Both senders outlive this future.
        tokio::select! {
            () = new_level => {}
            _ = surveys.changed() => {}
        }
        let Condition { level, space, lacks_inodes, time_left } = *conditions.borrow();
        match level {
            _ if level == reported => {}
            Level::Roomy => info!("the disk of the data root has room again"),
            _ => warn!(
                ?level,
                space.free_bytes, space.free_inodes, "the disk of the data root is short of room"
            ),
        }
        reported = level;
        let survey = surveys.borrow_and_update().clone();
        let next = (level != Level::Roomy).then(|| DiskReport {
            level: level.into(),
            used_bytes: space.used_bytes,
            free_bytes: space.free_bytes,
            used_inodes: space.used_inodes,
            free_inodes: space.free_inodes,
            lacks_inodes,
            seconds_until_full: time_left.map_or(0, |left| left.as_secs()),
            consumers: survey::largest(engine, survey, space, lacks_inodes),
        });
        report.send_if_modified(|old| std::mem::replace(old, next) != *old);
    }
}

//! `swarm.volumes.standby` and `swarm.volumes.failover`: a copy of each slot's data on another node, and its use.

use std::time::Duration;

use swarm_proto::v1::Annotations;

pub use super::features::volumes::{FAILOVER, STANDBY, STANDBY_MAX_PAUSE};
use super::volumes::VOLUMES;
use super::{Invalid, LabelProblem, Labels, backup, value};

const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_hours(24);
/// A standby also ages while the managers notice that a node is down.
const AGE_MIN: Duration = Duration::from_mins(1);
/// By default, the pauses take at most this part of the service's time, within the two limits below.
const PAUSE_DIVISOR: u32 = 5;
const PAUSE_DEFAULT_MIN: Duration = Duration::from_secs(2);
const PAUSE_DEFAULT_MAX: Duration = Duration::from_secs(10);

/// What a service's labels ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StandbyPolicy {
    /// The time from one pass to the next.
    pub interval: Duration,
    /// How long a pass may pause the service.
    pub pause_max: Duration,
    /// The swarm switches to a standby that was at most this old when the data's node was lost.
    pub failover_age: Option<Duration>,
}

impl StandbyPolicy {
    /// Parses the labels.
    ///
    /// # Errors
    /// The first invalid label.
    pub fn read(labels: &Labels) -> Result<Option<Self>, Invalid> {
        let Some(interval) = value(labels, STANDBY, interval)? else {
            let idle =
                [STANDBY_MAX_PAUSE, FAILOVER].into_iter().find(|it| labels.contains_key(*it));
            return idle
                .map_or(Ok(None), |name| Err(Invalid { name, problem: LabelProblem::NoStandby }));
        };
        if !labels.contains_key(VOLUMES) {
            return Err(Invalid { name: STANDBY, problem: LabelProblem::NotTied });
        }
        let usual_pause = (interval / PAUSE_DIVISOR).clamp(PAUSE_DEFAULT_MIN, PAUSE_DEFAULT_MAX);
        Ok(Some(Self {
            interval,
            pause_max: value(labels, STANDBY_MAX_PAUSE, backup::pause)?.unwrap_or(usual_pause),
            failover_age: value(labels, FAILOVER, |text| age(text, interval))?,
        }))
    }

    /// What a service's labels say; `None` if they are missing or invalid.
    pub fn of(annotations: Option<&Annotations>) -> Option<Self> {
        Self::read(&annotations?.labels).ok()?
    }
}

fn interval(text: &str) -> Result<Duration, LabelProblem> {
    let interval =
        swarm_base::duration(text).filter(|it| (INTERVAL_MIN..=INTERVAL_MAX).contains(it));
    interval.ok_or(LabelProblem::InvalidInterval)
}

fn age(text: &str, interval: Duration) -> Result<Duration, LabelProblem> {
    let age = swarm_base::duration(text).filter(|age| *age >= AGE_MIN.max(interval * 2));
    age.ok_or(LabelProblem::InvalidAge)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::labels;

    #[test]
    fn reads_the_labels() {
        for (text, expect) in [
            ("volumes=keep", Ok(None)),
            ("volumes=keep;volumes.standby=5s", Ok(Some((5, 2, None)))),
            ("volumes=move;volumes.standby=30s;volumes.failover=1m", Ok(Some((30, 6, Some(60))))),
            ("volumes=move;volumes.standby=1h", Ok(Some((3600, 10, None)))),
            (
                "volumes=move;volumes.standby=1m;volumes.standby.max-pause=1s",
                Ok(Some((60, 1, None))),
            ),
            ("volumes.standby=1m", Err(STANDBY)),
            ("volumes=move;volumes.standby=1s", Err(STANDBY)),
            ("volumes=move;volumes.standby=true", Err(STANDBY)),
            ("volumes=move;volumes.failover=5m", Err(FAILOVER)),
            ("volumes=move;volumes.standby=5s;volumes.failover=30s", Err(FAILOVER)),
            ("volumes=move;volumes.standby=5m;volumes.failover=5m", Err(FAILOVER)),
            ("volumes=move;volumes.standby.max-pause=1s", Err(STANDBY_MAX_PAUSE)),
        ] {
            let seconds = |it: StandbyPolicy| {
                (
                    it.interval.as_secs(),
                    it.pause_max.as_secs(),
                    it.failover_age.map(|age| age.as_secs()),
                )
            };
            let policy = StandbyPolicy::read(&labels(text));
            assert_eq!(policy.map(|it| it.map(seconds)).map_err(|it| it.name), expect, "{text}");
        }
    }
}

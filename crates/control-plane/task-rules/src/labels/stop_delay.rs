//! `swarm.stop-delay`: how long a task keeps running after the managers have told it to stop. Proxies that poll the API
//! need that time to notice that the task is gone.

use std::time::Duration;

use swarm_proto::v1::Annotations;

pub use super::features::stop_delay::STOP_DELAY;
use super::{Invalid, LabelProblem, Labels, value};

/// No proxy polls this seldom, and an update may wait this long for each task.
const DELAY_MAX: Duration = Duration::from_secs(3600);

/// The delay in the labels of a service or a task; zero if there is none or an invalid one.
pub fn of(annotations: Option<&Annotations>) -> Duration {
    annotations.and_then(|annotations| read(&annotations.labels).ok()).unwrap_or_default()
}

/// Parses the label; zero if it is missing.
///
/// # Errors
/// The value is not a duration, or is too long.
pub fn read(labels: &Labels) -> Result<Duration, Invalid> {
    value(labels, STOP_DELAY, delay).map(Option::unwrap_or_default)
}

fn delay(text: &str) -> Result<Duration, LabelProblem> {
    let delay = swarm_base::duration(text).filter(|delay| *delay <= DELAY_MAX);
    delay.ok_or(LabelProblem::InvalidStopDelay)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::labels;

    #[test]
    fn reads_durations_up_to_an_hour() {
        for (text, expect) in [
            ("hold=1s", Some(0)),
            ("stop-delay=0s", Some(0)),
            ("stop-delay=1m30s", Some(90)),
            ("stop-delay=1h", Some(3600)),
            ("stop-delay=1h1s", None),
            ("stop-delay=20", None),
            ("stop-delay=-1s", None),
            ("stop-delay=", None),
        ] {
            assert_eq!(read(&labels(text)).ok(), expect.map(Duration::from_secs), "{text}");
        }
    }
}

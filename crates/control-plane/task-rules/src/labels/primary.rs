//! `swarm.primary.*`: a check that selects the tasks to which a service's address and ports lead. The others stay ready.

use std::time::Duration;

use swarm_proto::v1::{Annotations, Task};

use super::features::primary::{COMMAND, HTTP, INTERVAL, RETRIES, TIMEOUT};
use super::probe::{Check, Kind};
use super::{Invalid, Labels};

const KIND: Kind = Kind {
    command: COMMAND,
    http: HTTP,
    interval: INTERVAL,
    timeout: TIMEOUT,
    retries: RETRIES,
    // Each pause adds to the time without writes.
    interval_default: Duration::from_secs(1),
};

/// The task's check; `None` if it has none or an invalid one.
pub fn of(task: &Task) -> Option<Check> {
    read(&task.service_annotations.as_ref()?.labels).ok()?
}

/// Parses the labels.
///
/// # Errors
/// The first invalid label.
pub fn read(labels: &Labels) -> Result<Option<Check>, Invalid> {
    KIND.read(labels)
}

/// Whether a service, or a task's copy of it, has such a check.
pub fn is_selected_in(annotations: Option<&Annotations>) -> bool {
    annotations.is_some_and(|it| it.labels.contains_key(COMMAND) || it.labels.contains_key(HTTP))
}

/// Whether a task has such a check.
pub fn is_candidate(task: &Task) -> bool {
    is_selected_in(task.service_annotations.as_ref())
}

/// Whether a task runs and passes the check, by the last word of its node.
pub fn is_primary(task: &Task) -> bool {
    task.is_running() && task.status.as_ref().is_some_and(|status| status.is_primary)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::labels;

    #[test]
    fn has_labels_of_its_own() {
        let check = read(&labels("primary.http=8008/primary;ready.interval=9s"));
        assert_eq!(check.expect("valid").map(|it| it.interval), Some(Duration::from_secs(1)));
        assert_eq!(read(&labels("ready.http=8008")), Ok(None));
        let stray = read(&labels("ready.http=80;primary.retries=1")).expect_err("no probe");
        assert_eq!(
            stray.to_string(),
            "label swarm.primary.retries: needs swarm.primary.command or swarm.primary.http"
        );
    }
}

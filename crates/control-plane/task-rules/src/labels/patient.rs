//! `swarm.deploy.patient`: a failing health check must not end work that can't simply be repeated, such as a migration
//! or a database's first import.

use swarm_proto::v1::Task;

pub use super::features::group::PATIENT;
use super::{Invalid, LabelProblem, Labels, value};

/// Whether a task has the label; false if its value is invalid.
pub fn is_patient(task: &Task) -> bool {
    task.service_annotations.as_ref().is_some_and(|it| read(&it.labels) == Ok(true))
}

/// Parses the label; false if it is missing.
///
/// # Errors
/// The value is not a boolean.
pub fn read(labels: &Labels) -> Result<bool, Invalid> {
    value(labels, PATIENT, |text| text.parse().map_err(|_| LabelProblem::NotBoolean))
        .map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::labels;

    #[test]
    fn reads_booleans() {
        for (text, expect) in [
            ("deploy.group=data", Some(false)),
            ("deploy.patient=true", Some(true)),
            ("deploy.patient=false", Some(false)),
            ("deploy.patient=yes", None),
            ("deploy.patient=", None),
        ] {
            assert_eq!(read(&labels(text)).ok(), expect, "{text}");
        }
    }
}

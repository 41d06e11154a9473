//! What happens to a service's tasks when their node is lost: `swarm.hold` and `swarm.return`.
//!
//! ```text
//! swarm.hold    how long the tasks of a node that is down are assumed to be running: 0 to 24h; default: 0, or
//!               Docker's time for a task with data on its node
//! swarm.return  which task stays if the node returns after its task was replaced: newest or original; default: newest
//! ```

use std::time::Duration;

use swarm_proto::v1::ServiceSpec;
use swarm_proto::v1::service_spec::Mode;
use swarm_task_rules::labels::features::loss::{HOLD, RETURN};

use super::duration::duration;
use super::label::{Labels, OptionError};

/// After this time, the dispatcher marks a node's tasks as orphaned, as in SwarmKit.
const HOLD_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Which task stays when a node returns after its task was replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Return {
    /// The replacement, as in Docker.
    Newest,
    /// The original task.
    Original,
}

/// Refuses invalid values.
pub(super) fn check(spec: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    read_hold(labels)?;
    let return_policy = read_return(labels)?;
    if return_policy == Return::Original && !matches!(spec.mode, Some(Mode::Replicated(_))) {
        let problem =
            "only tasks of replicated services are replaced on other nodes: remove the label";
        return Err(OptionError::new(RETURN, &labels[RETURN], problem));
    }
    Ok(())
}

/// How long a service's tasks are assumed to be running when their node is down; `None` without the label.
pub(crate) fn hold(spec: Option<&ServiceSpec>) -> Option<Duration> {
    read_hold(labels(spec)?).ok()?
}

/// Which task stays when a node returns.
pub(crate) fn return_policy(spec: Option<&ServiceSpec>) -> Return {
    labels(spec).and_then(|labels| read_return(labels).ok()).unwrap_or(Return::Newest)
}

fn labels(spec: Option<&ServiceSpec>) -> Option<&Labels> {
    Some(&spec?.annotations.as_ref()?.labels)
}

fn read_hold(labels: &Labels) -> Result<Option<Duration>, OptionError> {
    duration(labels, HOLD, Duration::ZERO..=HOLD_MAX)
}

fn read_return(labels: &Labels) -> Result<Return, OptionError> {
    match labels.get(RETURN).map(String::as_str) {
        None | Some("newest") => Ok(Return::Newest),
        Some("original") => Ok(Return::Original),
        Some(other) => Err(OptionError::new(RETURN, other, "expected newest or original")),
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{Annotations, GlobalService, ReplicatedService};

    use super::*;

    #[test]
    fn invalid_values_are_refused() {
        let replicated = || Mode::Replicated(ReplicatedService { replicas: 1 });
        let global = || Mode::Global(GlobalService {});
        let second = Duration::from_secs(1);
        for (mode, name, value, expect) in [
            (replicated(), HOLD, "30s", Ok((30 * second, Return::Newest))),
            (global(), HOLD, "24h", Ok((HOLD_MAX, Return::Newest))),
            (replicated(), HOLD, "0", Ok((Duration::ZERO, Return::Newest))),
            (replicated(), HOLD, "25h", Err("expected a duration from 0s to 24h")),
            (replicated(), HOLD, "-1s", Err("expected a duration")),
            (replicated(), HOLD, "", Err("expected a duration")),
            (replicated(), RETURN, "newest", Ok((Duration::ZERO, Return::Newest))),
            (global(), RETURN, "newest", Ok((Duration::ZERO, Return::Newest))),
            (replicated(), RETURN, "original", Ok((Duration::ZERO, Return::Original))),
            (replicated(), RETURN, "oldest", Err("expected newest or original")),
            (global(), RETURN, "original", Err("only tasks of replicated services")),
        ] {
            let labels = [(name.to_owned(), value.to_owned())].into();
            let annotations = Some(Annotations { labels, ..Default::default() });
            let spec = ServiceSpec { annotations, mode: Some(mode), ..Default::default() };
            match (crate::options::check(&spec, None), expect) {
                (Ok(()), Ok(expect)) => {
                    assert_eq!(
                        (hold(Some(&spec)).unwrap_or_default(), return_policy(Some(&spec))),
                        expect,
                        "{value}"
                    );
                }
                (Err(error), Err(problem)) => assert!(error.problem.contains(problem), "{error}"),
                (result, _) => panic!("{name}={value}: {result:?}"),
            }
        }
    }
}

//! `swarm.task-history-limit`, a node label: how many finished tasks of all services are kept for the node.

use swarm_proto::v1::Node;
use swarm_task_rules::labels::features::node_history::LIMIT;

use super::label::{Labels, OptionError};
use super::value::count;

/// The node's limit of finished tasks; `None` if the label is missing or invalid.
pub(crate) fn limit(node: &Node) -> Option<usize> {
    let annotations = node.annotations()?;
    read(&annotations.labels).ok().flatten()
}

/// Refuses invalid values.
pub(super) fn check(labels: &Labels) -> Result<(), OptionError> {
    read(labels).map(|_| ())
}

fn read(labels: &Labels) -> Result<Option<usize>, OptionError> {
    count(labels, LIMIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_a_number_of_at_least_1() {
        let problem = "expected a number of 1 or more";
        for (value, expect) in
            [("1", Some(1)), ("200", Some(200)), ("0", None), ("-1", None), ("", None)]
        {
            let labels: Labels = [(LIMIT.to_owned(), value.to_owned())].into();
            let expect = match expect {
                Some(limit) => Ok(Some(limit)),
                None => Err(format!("label {LIMIT}={value:?}: {problem}")),
            };
            assert_eq!(read(&labels).map_err(|error| error.to_string()), expect);
        }
        assert_eq!(read(&Labels::new()), Ok(None));
    }
}

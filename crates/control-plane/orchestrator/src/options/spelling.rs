//! Detects labels that are misspelt or set on the wrong kind of object, which would otherwise be ignored silently.
//!
//! An unknown label is refused if it is in the group of a known one (`swarm.cron.*`), or is a [`misspelt_safeguard`]. All
//! other labels that begin with `swarm.` belong to the user, because other tools use such names too.

use swarm_task_rules::labels::features::{Feature, Object};
use swarm_task_rules::labels::spelling::misspelt_safeguard;

use super::known;
use super::label::{Labels, OptionError};

/// Refuses the first misspelt label, in alphabetical order. Labels that the object already had are accepted.
pub(super) fn check(kind: Object, labels: &Labels, present: &Labels) -> Result<(), OptionError> {
    let is_new = |name: &&String| present.get(*name) != labels.get(*name);
    let is_ours = |name: &&String| name.starts_with("swarm.") || misspelt_safeguard(name).is_some();
    let mut names: Vec<&String> = labels.keys().filter(is_ours).filter(is_new).collect();
    names.sort();
    match names.into_iter().find_map(|name| Some((name, problem(kind, name)?))) {
        Some((name, problem)) => Err(OptionError::new(name, &labels[name], problem)),
        None => Ok(()),
    }
}

fn problem(kind: Object, name: &str) -> Option<String> {
    let mut declared = features().map(Feature::declaration);
    match (declared.find(|it| it.labels.contains(&name)).map(|it| it.object), kind) {
        (Some(Object::Node), Object::Service) => {
            Some("it is a label of nodes, not of services".to_owned())
        }
        (Some(Object::Service), Object::Node) => {
            Some("it is a label of services, not of nodes".to_owned())
        }
        (Some(_), _) => None,
        (None, _) => Some(format!("there is no such label; {}", advice(name)?)),
    }
}

/// Users don't type the labels of `swarm deploy`, and released versions accept any label `swarm.deploy.*`.
fn features() -> impl Iterator<Item = Feature> {
    known::checked().map(|(feature, _)| feature).filter(|feature| *feature != Feature::Group)
}

/// `None` if the unknown name may be another tool's.
fn advice(name: &str) -> Option<String> {
    if let Some(known) = misspelt_safeguard(name) {
        return Some(format!("did you mean {known}?"));
    }
    // Other tools have labels such as `swarm.backup.enable`.
    let feature =
        features().find(|feature| *feature != Feature::Backup && feature.reserves(name))?;
    Some(format!("valid labels are: {}", feature.declaration().labels.join(", ")))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn only_names_that_no_other_tool_may_have_are_refused() {
        for (name, expect) in [
            ("swarm.rebalance", None),
            ("swarm.cron.deadline", None),
            ("swarm.restart.backoff", None),
            ("swarm.volume", Some("did you mean swarm.volumes?")),
            (
                "swarm.cron.foo",
                Some(
                    "valid labels are: swarm.cron, swarm.cron.timezone, swarm.cron.concurrency, swarm.cron.deadline",
                ),
            ),
            ("swarm.restart.foo", Some("valid labels are: swarm.restart.backoff")),
            ("swarm.restart", Some("valid labels are: swarm.restart.backoff")),
            ("swarm.hold.time", Some("valid labels are: swarm.hold, swarm.return")),
            ("swarm.drain.order", Some("valid labels are: swarm.drain")),
            ("swarm.htp.password", Some("did you mean swarm.http.password?")),
            ("swarm.https.allow@a.test", Some("did you mean swarm.http.allow?")),
            ("swarn.http.allow", Some("did you mean swarm.http.allow?")),
            ("swarm.http.pasword", Some("did you mean swarm.http.password?")),
            ("swarm.http.allow@a.test", None),
            // Labels of users and other tools.
            ("swarm.https", None),
            ("swarm.rebalanced", None),
            ("swarm.cronjob.enable", None),
            ("swarm.cronjob", None),
            ("swarm.backup.enable", None),
            ("swarm.autoscale", None),
            ("swarm.restarts.max", None),
            ("swarm.task", None),
            ("swarm.deploy.stage", None),
            ("com.example.swarm.rebalanc", None),
        ] {
            let labels: Labels = [(name.to_owned(), "x".to_owned())].into();
            let none = Labels::new();
            let expect = expect
                .map(|expect| format!("label {name}=\"x\": there is no such label; {expect}"));
            for kind in [Object::Service, Object::Node] {
                let message = check(kind, &labels, &none).map_err(|error| error.to_string());
                let is_known =
                    Feature::ALL.iter().any(|it| it.declaration().labels.contains(&name));
                if !is_known || kind == Object::Service {
                    assert_eq!(message.err(), expect, "{name} of {kind:?}");
                }
            }
            assert_eq!(check(Object::Service, &labels, &labels), Ok(()), "{name} was there before");
        }
    }

    #[test]
    fn a_label_belongs_to_one_kind_of_object() {
        for (kind, name, expect) in [
            (
                Object::Service,
                "swarm.task-history-limit",
                Some("it is a label of nodes, not of services"),
            ),
            (Object::Service, "swarm.hold", None),
            (Object::Node, "swarm.task-history-limit", None),
            (Object::Node, "swarm.hold", Some("it is a label of services, not of nodes")),
        ] {
            let labels: Labels = [(name.to_owned(), "1".to_owned())].into();
            let message = check(kind, &labels, &Labels::new()).map_err(|error| error.problem);
            assert_eq!(message.err().as_deref(), expect, "{name}");
        }
    }
}

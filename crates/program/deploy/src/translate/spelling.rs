//! Finds labels that look like misspellings of ours, and that the managers would accept.
//!
//! The managers refuse such labels of a service, but they leave two kinds to the user: the labels of containers, and
//! names near `swarm.http`. Both may belong to another tool, so a deployment only warns. The exception is a guard, since the
//! site would be open without it.

use swarm_task_rules::labels::Feature;
use swarm_task_rules::labels::http::guards;

use super::{Draft, Translation};

pub(super) fn check(translation: &mut Translation, draft: &Draft) {
    for name in draft.source.labels.keys() {
        check_name(translation, &draft.key("labels"), name, Feature::ALL);
    }
    for name in draft.source.deploy.labels.keys() {
        check_name(translation, &draft.key("deploy.labels"), name, &[Feature::Http]);
    }
}

fn check_name(translation: &mut Translation, path: &str, name: &str, features: &[Feature]) {
    if features.iter().any(|feature| feature.reserves(name)) {
        return;
    }
    let unscoped = name.split_once('@').map_or(name, |(label, _)| label);
    let text = |label| format!("{name} has no effect; did you mean {label}?");
    if let Some(guard) = guards::resembled_by(name) {
        translation.notes.refuse(path, text(guard));
    } else if let Some(label) = features.iter().find_map(|feature| feature.label_near(unscoped)) {
        translation.notes.warn(path, text(label));
    }
}

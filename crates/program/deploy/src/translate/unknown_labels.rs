//! Refuses every label `swarm.*` that is none of ours, unless the file allows it as another tool's.
//!
//! No file can allow what looks like a guard or a label of volumes, since the managers refuse those too.

use swarm_task_rules::labels::spelling;

use super::Draft;
use super::notes::Notes;
use crate::project::Project;

pub(super) fn check(project: &Project, notes: &mut Notes, draft: &Draft) {
    let source = draft.source;
    // A label of the service may have been written in either place.
    let path = draft.key("labels");
    for name in source.labels.keys().chain(source.deploy.labels.keys()) {
        let unknown = format!("there is no such label as {name}");
        if let Some(meant) = spelling::misspelt_safeguard(name) {
            notes.refuse(&path, format!("{unknown}; did you mean {meant}?"));
        } else if has_our_prefix(name) && !spelling::is_known(name) && !is_allowed(project, name) {
            let nearest = spelling::nearest(name);
            let allow = format!("add \"x-swarm-allow-labels: [{name}]\" at the top of the file");
            notes.refuse(
                &path,
                format!("{unknown}; did you mean {nearest}? If another tool reads it, {allow}"),
            );
        }
    }
}

fn has_our_prefix(name: &str) -> bool {
    name.split_once('.').is_some_and(|(first, _)| first.eq_ignore_ascii_case("swarm"))
}

fn is_allowed(project: &Project, name: &str) -> bool {
    project.allowed_labels.iter().any(|allowed| match allowed.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == allowed,
    })
}

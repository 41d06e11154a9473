//! Says in words what a release changes, and how it has ended.

use swarm_proto::releases::{Release, Step, release, step};

/// A service's name in the Compose file.
pub(crate) fn key<'a>(release: &Release, step: &'a Step) -> &'a str {
    without_stack(release, &step.service)
}

fn without_stack<'a>(release: &Release, service: &'a str) -> &'a str {
    let rest = service.strip_prefix(&release.stack).and_then(|rest| rest.strip_prefix('_'));
    rest.unwrap_or(service)
}

/// A line for each service that the release changes.
pub(crate) fn lines(release: &Release) -> Vec<String> {
    let line = |step: &Step| {
        let undone = match &step.undone[..] {
            [] => String::new(),
            parts => format!("; this undoes a change by hand of its {}", parts.join(", ")),
        };
        format!("{}: {}{undone}", key(release, step), step.changes.join(", "))
    };
    let changed = release.steps.iter().filter(|step| !step.changes.is_empty()).map(line);
    let removed = release.removals.iter().map(|name| without_stack(release, name));
    changed.chain(removed.map(|key| format!("{key}: removed, and its volumes stay"))).collect()
}

/// What the release changes, in one line.
pub(crate) fn summary(release: &Release) -> String {
    let changed = release.steps.iter().filter(|step| !step.changes.is_empty());
    let changed = changed.map(|it| format!("{} ({})", key(release, it), it.changes.join(", ")));
    let removed =
        release.removals.iter().map(|it| format!("{} (removed)", without_stack(release, it)));
    let parts: Vec<String> = changed.chain(removed).collect();
    let changes = if parts.is_empty() { "none".to_owned() } else { parts.join(", ") };
    match release.rollback_to {
        0 => changes,
        number => format!("back to {number}: {changes}"),
    }
}

/// What a step does, or how it has ended.
pub(crate) fn outcome(step: &Step) -> String {
    match step.state() {
        step::State::Failed => format!("FAILED: {}", step.message),
        step::State::Pending if step.changes == ["created"] => "was not created".to_owned(),
        step::State::Pending => "was not updated".to_owned(),
        _ => step.message.clone(),
    }
}

pub(crate) fn state(release: &Release) -> &'static str {
    match release.state() {
        release::State::Running => "running",
        release::State::Deployed => "deployed",
        release::State::Failed => "failed",
        release::State::Stopped => "stopped",
    }
}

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

/// A line for each network and service that the release changes.
pub fn lines(release: &Release) -> Vec<String> {
    let changed = release
        .steps
        .iter()
        .filter(|step| !step.changes.is_empty())
        .map(|step| line(release, step));
    let removed = release.removals.iter().map(|name| without_stack(release, name));
    let removed = removed.map(|key| format!("{key}: removed, and its volumes stay"));
    let networks = networks(release).map(|(network, change)| format!("{network}: {change}"));
    networks.chain(changed).chain(removed).collect()
}

fn line(release: &Release, step: &Step) -> String {
    let undone = match &step.undone[..] {
        [] => String::new(),
        parts => format!("; this undoes a change by hand of its {}", parts.join(", ")),
    };
    format!("{}: {}{undone}", key(release, step), step.changes.join(", "))
}

fn networks(release: &Release) -> impl Iterator<Item = (String, &String)> {
    let changes = release.network_changes.iter();
    changes.map(|change| {
        (format!("network {}", without_stack(release, &change.network)), &change.change)
    })
}

/// What the release changes or has changed, in one line.
pub fn summary(release: &Release) -> String {
    // A release that has ended early never gets to its pending steps and its removals.
    let is_whole = matches!(release.state(), release::State::Running | release::State::Deployed);
    let describe = |step: &Step| match step.state() {
        step::State::Failed => Some(format!("{} (FAILED)", key(release, step))),
        step::State::Pending if !is_whole => None,
        _ if step.changes.is_empty() => None,
        _ => Some(format!("{} ({})", key(release, step), step.changes.join(", "))),
    };
    let changed = release.steps.iter().filter_map(describe);
    let removed = release.removals.iter().filter(|_| is_whole);
    let removed = removed.map(|name| format!("{} (removed)", without_stack(release, name)));
    let networks = networks(release).map(|(network, change)| format!("{network} ({change})"));
    let parts: Vec<String> = networks.chain(changed).chain(removed).collect();
    let changes = if parts.is_empty() { "none".to_owned() } else { parts.join(", ") };
    match release.rollback_to {
        0 => changes,
        number => format!("back to {number}: {changes}"),
    }
}

/// The paragraphs that describe a step now. Each is shown once.
pub(crate) fn news(release: &Release, step: &Step) -> Vec<String> {
    let key = key(release, step);
    let quoted = |text: &str| String::from_iter(text.lines().map(|line| format!("\n    | {line}")));
    let mut news = Vec::new();
    if step.message.is_empty() {
        return news;
    }
    news.push(format!("{key}: {}", outcome(step).replace('\n', " ")));
    if step.state() != step::State::Starting || step.is_reverted {
        return news;
    }
    // A program that keeps crashing gets a minute, but its last words often say why at once.
    let crash = step.failure.as_ref().filter(|failure| !failure.output.is_empty());
    news.extend(
        crash.map(|failure| format!("{key}: the task has printed:{}", quoted(&failure.output))),
    );
    if !step.health_output.is_empty() {
        news.push(format!(
            "{key}: its health check prints:{}\n{key}: if the check is wrong, stop the task with \"docker service scale {}=0\", and deploy again",
            quoted(&step.health_output),
            step.service
        ));
    }
    news
}

/// What a step does, or how it has ended.
pub(crate) fn outcome(step: &Step) -> String {
    match step.state() {
        step::State::Failed => format!("FAILED: {}", step.message),
        step::State::Pending if step.changes == ["created"] => "was not created".to_owned(),
        step::State::Pending if step.changes.is_empty() => {
            "is unchanged, and was not checked".to_owned()
        }
        step::State::Pending => "was not updated".to_owned(),
        _ => step.message.clone(),
    }
}

/// What a user must know if a release that has not succeeded leaves some services with the new version.
pub(crate) fn partial_effect(release: &Release) -> Option<String> {
    let updated = release.steps.iter().filter(|step| has_replaced_version(step));
    let keys = Vec::from_iter(updated.map(|step| key(release, step)));
    let has_earlier_release = release.number > 1;
    let is_partial = release.state() != release::State::Deployed && !keys.is_empty();
    (is_partial && has_earlier_release).then(|| {
        format!(
            "The new version stays with {}. Deploy again, or return to the last deployed release with \"swarm rollback\".",
            keys.join(", ")
        )
    })
}

/// Whether the step has left an existing service with a new version.
fn has_replaced_version(step: &Step) -> bool {
    let is_in_effect = step.applied_ms != 0 && !step.is_reverted;
    is_in_effect && !step.is_unchanged && step.changes != ["created"]
}

/// Why a release is broken.
pub fn breakage(release: &Release) -> Option<String> {
    let sites = release.failing_sites.join(", ");
    release.is_broken().then(|| format!("Most requests to {sites} have failed."))
}

/// The outcome of a release, in one word.
pub fn state(release: &Release) -> &'static str {
    match release.state() {
        release::State::Running => "running",
        release::State::Deployed if release.is_broken() => "broken",
        release::State::Deployed => "deployed",
        release::State::Failed => "failed",
        release::State::Stopped => "stopped",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step_of(key: &str, change: &str, state: step::State) -> Step {
        Step {
            service: format!("shop_{key}"),
            changes: vec![change.to_owned()],
            state: state.into(),
            ..Step::default()
        }
    }

    fn release_of(state: release::State, steps: Vec<Step>) -> Release {
        Release {
            stack: "shop".to_owned(),
            number: 2,
            state: state.into(),
            steps,
            ..Release::default()
        }
    }

    #[test]
    fn the_summary_leaves_out_what_a_release_has_not_reached() {
        for (state, expected) in [
            (release::State::Running, "db (image), web (image), old (removed)"),
            (release::State::Stopped, "db (image)"),
        ] {
            let steps = vec![
                step_of("db", "image", step::State::Done),
                step_of("web", "image", step::State::Pending),
            ];
            let release =
                Release { removals: vec!["shop_old".to_owned()], ..release_of(state, steps) };
            assert_eq!(summary(&release), expected);
        }
    }

    #[test]
    fn only_a_lasting_update_is_a_partial_effect() {
        use release::State::{Deployed, Failed};

        for (state, change, applied_ms, is_reverted, expected) in [
            (Failed, "image", 1, false, true),
            (Failed, "image", 1, true, false),
            (Failed, "image", 0, false, false),
            (Failed, "created", 1, false, false),
            (Deployed, "image", 1, false, false),
        ] {
            let step = Step { applied_ms, is_reverted, ..step_of("db", change, step::State::Done) };
            let effect = partial_effect(&release_of(state, vec![step]));
            assert_eq!(effect.is_some(), expected, "{state:?} {change} {applied_ms} {is_reverted}");
        }
    }
}

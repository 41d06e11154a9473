//! Sites whose visitors get errors, late answers or none.
//!
//! - The leader decides whether a site has trouble. The finding is critical if at least half of the requests got no
//!   proper answer, not even a late one.
//! - If only one task fails, the remedies concern that task alone.
//! - Otherwise they follow from the program's own status, from a recent update, and from the site's `surroundings`.
//! - A program that redirects or refuses its visitors works, so no restart is offered.

use std::time::Duration;

use swarm_client::objects::{Service, Task, UpdateState};
use swarm_proto::reports::{ObservedRoute, Outcomes, SiteTrouble};
use swarm_task_rules::labels::features::http::TIMEOUT;

use super::scene::Scene;
use super::{changes, surroundings};
use crate::finding::{Finding, Kind, counted, lasting, listed, quoted};
use crate::last_lines::lone_culprit;
use crate::route_url;

/// After this time without a failure, the finding says why it lasts.
const QUIET: Duration = Duration::from_mins(1);
/// An update that has ended this long before the first failure may be its cause.
const UPDATE_AGE_MAX: Duration = Duration::from_hours(1);

pub(super) fn failing(scene: &Scene, service: &Service, route: &ObservedRoute) -> Option<Finding> {
    let trouble = route.trouble.as_ref()?;
    let outcomes = trouble.outcomes.unwrap_or_default();
    let name = &service.spec.name;
    let problem = format!("{}{}", naming(route), symptom(trouble, &outcomes));
    let mut finding = Finding::new(Kind::RouteFailing, name, problem)
        .critical_if(outcomes.are_mostly_unanswered())
        .because(figures(trouble, &outcomes));
    finding.output.clone_from(&trouble.output);
    finding.path.clone_from(&trouble.path);

    let culprit = culprit(scene, service, trouble);
    if let Some(task) = culprit {
        finding = with_culprit(scene, service, task, finding);
    } else if !trouble.spared_node_ids.is_empty() && own_status(trouble).is_none() {
        // If the program's own status had reached the proxy, the path between them would be sound.
        finding = with_failing_proxies(scene, trouble, finding);
    }
    if Duration::from_millis(trouble.last_age_ms) >= QUIET {
        let minutes = counted((trouble.last_age_ms / 60_000) as usize, "minute");
        finding = finding.also(format!(
            "the last failure was {minutes} ago, but too few such requests have succeeded since"
        ));
    }
    if culprit.is_none() {
        finding = with_advice(scene, service, route, trouble, finding);
    }
    let logs = format!("swarm proxy logs --tail 20 {}", quoted(&route.name));
    Some(finding.remedy("to see the requests", logs))
}

fn with_culprit(scene: &Scene, service: &Service, task: &Task, finding: Finding) -> Finding {
    let name = &service.spec.name;
    let id = &task.id.0;
    let place = scene.node_name(&task.node_id.0);
    let slot = if task.slot == 0 { id.clone() } else { task.slot.to_string() };
    let container = quoted(&format!("{name}.{slot}.{id}"));
    finding
        .also(format!("only the task {name}.{slot} on {place} fails, and the others answer"))
        .remedy("to see what it says", format!("docker service logs --tail 50 {}", quoted(id)))
        .remedy(
            format!("on {place}, to replace that task"),
            format!("docker rm --force {container}"),
        )
}

/// Points to the paths between the nodes, since only the proxies of some nodes see the trouble.
fn with_failing_proxies(scene: &Scene, trouble: &SiteTrouble, finding: Finding) -> Finding {
    let failing = listed(trouble.node_ids.iter().map(|id| scene.node_name(id)));
    let spared = listed(trouble.spared_node_ids.iter().map(|id| scene.node_name(id)));
    finding
        .also(format!("the proxy on {failing} sees this, and that on {spared} does not"))
        .remedy("to test the paths between the nodes", "swarm network check")
}

/// The beginning of the finding's problem, by which `effects` finds the finding of a route.
pub(super) fn naming(route: &ObservedRoute) -> String {
    format!("the site {} ", route.name)
}

/// Whether most failed requests have found no task.
pub(super) fn finds_no_task(trouble: &SiteTrouble) -> bool {
    let outcomes = trouble.outcomes.unwrap_or_default();
    outcomes.refused > outcomes.failures() / 2
}

/// The status that the service itself gives to most of the failed requests.
fn own_status(trouble: &SiteTrouble) -> Option<u32> {
    let outcomes = trouble.outcomes.unwrap_or_default();
    (outcomes.errors > outcomes.failures() / 2).then_some(trouble.status)
}

/// Whether the program answers with redirects or refusals, and so works.
pub(super) fn is_deliberate(trouble: &SiteTrouble) -> bool {
    own_status(trouble).is_some_and(|status| (300..500).contains(&status))
}

/// Whether the traffic of overlay networks does not reach a node of the service, or of a service behind it. That makes an
/// update a poor suspect.
fn is_cut_off(scene: &Scene, service: &Service, trouble: &SiteTrouble) -> bool {
    let services = scene.relations.behind(service, &trouble.output).into_iter().chain([service]);
    let running = services.flat_map(|service| scene.tasks(service)).filter(|task| task.runs());
    let nodes = Vec::from_iter(running.map(|task| &task.node_id.0).chain(&trouble.node_ids));
    let mut silences = scene.reports.values().flat_map(|report| &report.silent_peers);
    !is_deliberate(trouble) && silences.any(|peer| nodes.contains(&&peer.node_id))
}

/// Explains the statuses with which a program that works declines on purpose.
fn with_meaning(route: &ObservedRoute, trouble: &SiteTrouble, finding: Finding) -> Finding {
    let exec = format!("swarm exec {} COMMAND", quoted(&finding.subject));
    let url = quoted(&route_url(route));
    match own_status(trouble) {
        Some(300..400) => finding
            .also("the redirects never end, as when a program has the wrong URL for itself, or does not believe the header X-Forwarded-Proto")
            .remedy("to see where they lead", format!("curl -sIL --max-redirs 4 {url}"))
            .update("to correct its URL, or to have it trust the proxy's headers", "--env-add VARIABLE=VALUE")
            .remedy("if a balancer or a CDN in front of the swarm ends TLS", "swarm proxy enable --trusted-proxy SUBNET"),
        Some(400..500) => finding
            .also("these pages have worked before, so the program may lack its files or the right to read them, or reject its host name or the proxy's address")
            .remedy("to read its answer", format!("curl -i {url}")),
        Some(503) => finding
            .also("the program itself says that it is unavailable, and not the proxy, as in a maintenance mode or without a service that it needs")
            .remedy("to read its answer", format!("curl -i {url}"))
            .remedy("if it was left in maintenance mode, to end that with its own command", exec),
        _ => finding,
    }
}

fn with_advice(
    scene: &Scene,
    service: &Service,
    route: &ObservedRoute,
    trouble: &SiteTrouble,
    finding: Finding,
) -> Finding {
    let name = quoted(&service.spec.name);
    let outcomes = trouble.outcomes.unwrap_or_default();
    let mut finding = with_meaning(route, trouble, finding);
    let lasted = Duration::from_millis(trouble.first_age_ms);
    let since_update = scene.now.since(service.update_status.started_at);
    let is_suspect = (lasted..lasted.saturating_add(UPDATE_AGE_MAX)).contains(&since_update);
    let has_other_cause = is_cut_off(scene, service, trouble)
        || surroundings::has_lost_data(scene, service, trouble)
        || surroundings::failover(scene, service, trouble).is_some();
    if is_suspect && !has_other_cause {
        finding = with_rollback(service, finding);
    }
    finding = surroundings::add(scene, service, trouble, finding).remedy(
        format!("to see what {name} says"),
        format!("docker service logs --tail 50 {name}"),
    );
    if finds_no_task(trouble) {
        return finding.remedy("to see the tasks", format!("docker service ps --no-trunc {name}"));
    }
    if !is_deliberate(trouble) {
        finding = finding.update("if the program is stuck, to restart it", "--force");
    }
    if outcomes.slow > 0 {
        let replicas = service.spec.mode.replicated.as_ref().map(|mode| mode.replicas);
        if let Some(replicas) = replicas {
            let flags = format!("--replicas {}", replicas.saturating_mul(2));
            finding = finding.update("if it is overloaded, and can run several times", &flags);
        }
        let flags = format!("--label-add {TIMEOUT}=5m");
        finding = finding.update("if such waits are normal, as for long polls", &flags);
    }
    finding
}

/// The last update may itself have been a rollback. A service shows that, but of a release only its stack's history does.
fn with_rollback(service: &Service, finding: Finding) -> Finding {
    let is_update = matches!(
        service.update_status.state,
        UpdateState::Updating | UpdateState::Paused | UpdateState::Settled
    );
    if !is_update || service.rollback_spec().is_none() {
        return finding;
    }
    let finding = finding
        .also(format!("this began after the service's last update{}", changes::fields(service)));
    let undo = format!("docker service rollback --detach {}", quoted(&service.spec.name));
    match service.stack() {
        Some(stack) => finding
            .remedy(
                "if that was a release, to go back",
                format!("swarm rollback -p {}", quoted(stack)),
            )
            .remedy("if it was neither a release nor a rollback, to undo it", undo),
        None => finding.remedy("to undo that update", undo),
    }
}

/// The only task that fails, if others answer.
fn culprit<'a>(scene: &'a Scene, service: &'a Service, trouble: &SiteTrouble) -> Option<&'a Task> {
    let id = lone_culprit(trouble)?;
    scene.tasks(service).iter().copied().find(|task| task.id.0 == id)
}

/// What most of the failed requests have met.
fn symptom(trouble: &SiteTrouble, outcomes: &Outcomes) -> &'static str {
    match own_status(trouble) {
        Some(300..400) => return "redirects in a loop",
        Some(400..500) => return "turns its visitors away",
        _ => {}
    }
    let Outcomes { errors, broken, refused, timed_out, abandoned, slow, waiting, .. } = *outcomes;
    let unanswered = timed_out.saturating_add(abandoned);
    // Those who still wait will share the fate of the others.
    let (slow, unanswered) = if slow > unanswered {
        (slow.saturating_add(waiting), unanswered)
    } else {
        (slow, unanswered.saturating_add(waiting))
    };
    let symptoms = [
        (slow, "answers very slowly"),
        (unanswered, "does not answer"),
        (errors.saturating_add(broken).saturating_add(refused), "answers with errors"),
    ];
    symptoms.into_iter().max_by_key(|(count, _)| *count).map_or("", |(_, words)| words)
}

fn figures(trouble: &SiteTrouble, outcomes: &Outcomes) -> String {
    let mut parts = [
        (outcomes.errors, format!("got the service's own status {}", trouble.status)),
        (outcomes.broken, "got 502, since the task dropped the connection".to_owned()),
        (outcomes.refused, "got the proxy's 503, since no task accepted connections".to_owned()),
        (outcomes.timed_out, "timed out with 504".to_owned()),
        (outcomes.abandoned, "had no answer when the visitor gave up".to_owned()),
        (outcomes.slow, "got a slow answer".to_owned()),
        (outcomes.waiting, "had no answer yet".to_owned()),
    ];
    parts.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
    let parts = parts.iter().filter(|(count, _)| *count > 0);
    let mut text = format!(
        "of {} recent requests, {}",
        outcomes.requests(),
        Vec::from_iter(parts.map(|(count, words)| format!("{count} {words}"))).join(", and ")
    );
    if trouble.wait_ms > 0 {
        text +=
            &format!("; the usual wait was {}", lasting(Duration::from_millis(trouble.wait_ms)));
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use swarm_task_rules::labels::http::ROUTES;

    use crate::tests::{parsed, snapshot};
    use crate::{Finding, Kind, Report};

    fn found(trouble: Value) -> impl Iterator<Item = Finding> {
        let spec = json!({ "Name": "shop", "Labels": { ROUTES: "a.test" } });
        let task = json!({ "ID": "t2", "Slot": 2, "Status": { "State": "running" } });
        let mut snapshot = snapshot(&json!({ "services": [{ "Spec": spec }], "tasks": [task] }));
        let route =
            json!({ "Name": "a.test", "ServiceName": "shop", "Tls": "off", "Trouble": trouble });
        let observations = snapshot.lists.as_mut().and_then(|lists| lists.observations.as_mut());
        observations.expect("observations").routes = vec![parsed(route)];
        let findings = Report::of(&snapshot).findings.into_iter();
        findings.filter(|finding| finding.kind == Kind::RouteFailing)
    }

    fn shown(trouble: Value) -> String {
        found(trouble).map(|finding| finding.to_string()).collect()
    }

    #[test]
    fn a_path_is_shown_but_stays_in_the_swarm() {
        let trouble = json!({ "Outcomes": { "Errors": 9 }, "Path": "/reset/TOKEN" });
        let finding = found(trouble).next().expect("a finding");
        assert!(finding.to_string().contains("most failures were for /reset/TOKEN"), "{finding}");
        assert!(!json!(finding.without_secrets()).to_string().contains("TOKEN"));
    }

    #[test]
    fn the_finding_says_what_visitors_get() {
        let tasks = json!([{ "TaskId": "t2", "IsFailing": true }, { "Outcomes": { "Good": 9 } }]);
        for (trouble, expected) in [
            (
                json!({ "Outcomes": { "Abandoned": 9, "Good": 1 }, "Output": "pool is empty" }),
                ["CRITICAL: the site a.test does not answer", "of 10 recent", "| pool is empty"],
            ),
            (
                json!({ "Outcomes": { "Slow": 5, "Waiting": 6 }, "WaitMs": 8000 }),
                ["WARNING: the site a.test answers very slowly", "was 8.0 s", "http.timeout"],
            ),
            (
                json!({ "Outcomes": { "Errors": 5, "Good": 9 }, "Status": 500, "Tasks": tasks }),
                ["status 500", "only the task shop.2", "docker rm --force shop.2.t2"],
            ),
        ] {
            let text = shown(trouble);
            assert!(expected.iter().all(|part| text.contains(part)), "{text}");
        }
        assert_eq!(shown(Value::Null), "");
    }
}

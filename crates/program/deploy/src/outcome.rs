//! Prints the state in which a deployment has left the stack.

use std::collections::{BTreeMap, BTreeSet};

use swarm_base::terminal;
use swarm_status::{Finding, Kind, Report, RouteState, Snapshot, route_url};

use crate::docker::Docker;
use crate::progress::{Failure, Verdict, is_scheduled};
use crate::say;
use crate::site::Swarm;
use crate::stack::Stack;

const OUTPUT_LINES: usize = 15;

/// The findings of the stack's services, and those that keep services from reaching each other.
pub(crate) fn show_findings(
    stack: &Stack,
    snapshot: &Snapshot,
    verdicts: &BTreeMap<&str, &Verdict>,
) {
    let mut suggests_update = false;
    for finding in Report::of(snapshot).findings {
        let service = stack.services.iter().find(|service| service.name == finding.subject);
        let is_shown = match service.map(|it| verdicts.get(it.key.as_str())) {
            // The service has recovered from its crashes. A scheduled job was not run, so nobody has seen it recover.
            Some(Some(Verdict::Serves(_))) => {
                finding.kind != Kind::TasksFailing
                    || Swarm::of(snapshot).service(&finding.subject).is_some_and(is_scheduled)
            }
            Some(_) => true,
            None => matches!(finding.kind, Kind::NetworkFailing | Kind::PeersUnreachable),
        };
        if is_shown {
            suggests_update |=
                finding.remedies.iter().any(|it| it.command.starts_with("docker service update"));
            // A longer part of the output follows.
            terminal::text(&format!("\n{}", Finding { output: String::new(), ..finding }));
        }
    }
    if suggests_update {
        say(
            "Make lasting changes in the Compose file, since the next deployment overwrites \"docker service update\".",
        );
    }
}

/// The last lines of the task that has failed, or else of the newest task.
pub(crate) fn show_output(
    docker: &Docker,
    snapshot: &Snapshot,
    name: &str,
    failure: Option<&Failure>,
) {
    let swarm = Swarm::of(snapshot);
    let newest = swarm
        .service(name)
        .and_then(|service| swarm.tasks(service).max_by_key(|task| task.created_at));
    let task =
        failure.map_or(newest, |failure| swarm.0.tasks.iter().find(|task| task.id == failure.task));
    // The command would wait for the log of a task that has no node.
    let has_log = task.filter(|task| swarm.node(&task.node_id).is_some_and(|node| !node.is_down()));
    let tail = format!("--tail={OUTPUT_LINES}");
    let log =
        has_log.and_then(|task| docker.run(&["service", "logs", "--raw", &tail, &task.id.0]).ok());
    let log = log.map(|it| String::from_utf8_lossy(&[it.stdout, it.stderr].concat()).into_owned());
    let output =
        log.filter(|it| !it.is_empty()).or(failure.map(|it| it.output.clone())).unwrap_or_default();
    if let Some(failure) = failure {
        say("");
        say(&format!("A task of {name} has ended: {}", failure.error));
    } else if !output.is_empty() {
        say("");
        say(&format!("The last lines of {name}:"));
    }
    output.lines().for_each(|line| say(&format!("    | {}", line.replace('\t', " "))));
}

/// A table of what runs now. `verdicts` lacks the services whose turn has not come.
pub(crate) fn show_services(
    stack: &Stack,
    snapshot: &Snapshot,
    verdicts: &BTreeMap<&str, &Verdict>,
) {
    let swarm = Swarm::of(snapshot);
    let mut rows = Vec::new();
    for wanted in &stack.services {
        let service = swarm.service(&wanted.name);
        let running: Vec<_> =
            service.iter().flat_map(|it| swarm.tasks(it)).filter(|task| task.runs()).collect();
        let nodes: BTreeSet<_> = running
            .iter()
            .filter_map(|task| swarm.node(&task.node_id))
            .map(|node| node.name())
            .collect();
        let ports = service
            .iter()
            .flat_map(|it| &it.endpoint.ports)
            .map(|it| format!("{}/{}", it.published, it.protocol));
        let state = match (verdicts.get(wanted.key.as_str()), service) {
            (Some(verdict), _) => verdict.to_string(),
            (None, Some(_)) => "was not updated".to_owned(),
            (None, None) => "was not created".to_owned(),
        };
        let nodes = shortened(nodes.into_iter().map(str::to_owned).collect());
        rows.push([
            wanted.name.clone(),
            running.len().to_string(),
            nodes,
            shortened(ports.collect()),
            state,
        ]);
    }
    say("");
    let titles = ["SERVICE", "RUNNING", "NODES", "PORTS", "STATE"];
    terminal::columns(titles, rows.iter().map(<[_; 5]>::each_ref))
        .iter()
        .for_each(|line| say(line));
}

/// Prints the addresses of the stack's sites. Fails if the proxy can't serve one of them.
pub(crate) fn check_sites(stack: &Stack, snapshot: &Snapshot) -> anyhow::Result<()> {
    let mut failed = Vec::new();
    for service in &stack.services {
        for (route, state) in Swarm::of(snapshot).0.routes_of(&service.name) {
            match state {
                RouteState::Ordering | RouteState::Failing | RouteState::Broken(_) => {
                    failed.push(route.name.clone())
                }
                _ => say(&format!("{}: {}", service.key, route_url(route))),
            }
        }
    }
    anyhow::ensure!(
        failed.is_empty(),
        "the stack is deployed, but the proxy can't serve {}",
        shortened(failed)
    );
    Ok(())
}

fn shortened(items: Vec<String>) -> String {
    const SHOWN_MAX: usize = 3;
    match items.split_at_checked(SHOWN_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => items.join(", "),
    }
}

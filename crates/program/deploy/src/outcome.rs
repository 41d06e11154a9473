//! Prints the state in which a release has left the stack, and decides the command's exit status.
//!
//! A deployment succeeds only if all of this holds, in the order in which it is checked:
//! 1. The leader has carried out the whole release.
//! 2. The nodes that run the stack's tasks reach each other.
//! 3. The stack's encrypted networks are encrypted on all links.
//! 4. The proxy serves the stack's sites.
//! 5. No critical finding says that one of the release's services, or another site of its stack, does not serve.
//!
//! Conditions 2 to 5 may take a moment to settle, so the command first waits for them, each for a limited time.
//! A site whose visitors have failed only before the release's changes fails no condition, but is not called deployed.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use swarm_base::terminal;
use swarm_client::objects::Service;
use swarm_proto::releases::{Release, Step, release, step};
use swarm_proto::reports::SiteTrouble;
use swarm_status::{
    Finding, Kind, Report, RouteState, Severity, Snapshot, route_url, switch_time_max,
    unbacked_data,
};
use swarm_task_rules::endpoints::loopback;
use swarm_task_rules::labels::features::cron;
use swarm_task_rules::labels::folders::FOLDERS;
use swarm_task_rules::labels::http::Http;

use crate::daemon::Daemon;
use crate::target_swarm::Swarm;
use crate::{connectivity, encryption, interrupt, plan, say};

/// How much of a failed task's output is shown.
const OUTPUT_LINES: usize = 15;
/// The time between two looks at the swarm during a wait.
const PAUSE: Duration = Duration::from_millis(500);
/// A node confirms or drops a suspicion within this time.
const DOUBT_MAX: Duration = Duration::from_secs(30);
/// The longest wait for certificates. An authority usually answers within seconds.
const ORDER_MAX: Duration = Duration::from_mins(3);
/// The longest wait for a failing site. If the release has cured the site, the next requests soon show that.
const RECOVERY_MAX: Duration = Duration::from_secs(15);
/// These findings say that a service which runs does not serve.
const OUTAGES: [Kind; 5] =
    [Kind::RouteFailing, Kind::DeadPort, Kind::NotAccepting, Kind::TasksNotReady, Kind::NoPrimary];

type Condition<'a> = &'a dyn Fn(Swarm<'_>) -> bool;

/// Reports a release that has ended. Fails unless it meets the conditions at the top of this file.
pub(crate) fn report(daemon: &mut Daemon, release: &Release) -> anyhow::Result<()> {
    let mut snapshot = settled_snapshot(daemon, release).with_context(|| {
        format!(
            "release {} is {}, but its stack can't be examined",
            release.number,
            plan::state(release)
        )
    })?;
    let mut unproven = take_earlier_troubles(release, &mut snapshot);
    unproven.extend(release.failing_sites.iter().cloned());
    let swarm = Swarm::of(&snapshot);
    show_findings(release, &snapshot);
    show_kept_files(release, swarm);
    let failed: Vec<&Step> =
        release.steps.iter().filter(|step| step.state() == step::State::Failed).collect();
    failed.iter().for_each(|step| show_output(daemon, swarm, step));
    show_services(release, swarm);
    plan::partial_effect(release).iter().for_each(|line| say(line));
    match release.state() {
        release::State::Deployed => {}
        release::State::Stopped => bail!("release {} was stopped before its end", release.number),
        _ if failed.is_empty() => bail!("the deployment has failed: {}", release.error),
        _ => {
            let names = Vec::from_iter(failed.iter().map(|step| step.service.as_str()));
            bail!("the deployment has failed at {}", names.join(", "));
        }
    }
    if let Some([one, other]) = connectivity::cut(swarm) {
        bail!("the stack is deployed, but its tasks on {one} can't reach those on {other}");
    }
    ensure!(
        encryption::readable_links(release, swarm).is_empty(),
        "the stack is deployed, but its networks are not encrypted on all links yet"
    );
    check_sites(release, swarm)?;
    let findings = Report::of(&snapshot).findings;
    if let Some(outage) = findings.iter().find(|it| is_outage(it, release, swarm)) {
        bail!("release {} is in place, but {}", release.number, outage.problem);
    }
    let is_own = |service: &Service| service.stack() == Some(&release.stack);
    unbacked_data(swarm.0, is_own).iter().for_each(|note| say(&format!("Note: {note}.")));
    if unproven.is_empty() {
        say(&format!("The stack {} is deployed.", release.stack));
    } else {
        say(&format!(
            "Release {} is in place. Requests to {} have failed before, and only new ones can show whether that is over.",
            release.number,
            shortened(unproven.into_iter().collect())
        ));
    }
    Ok(())
}

/// Removes the troubles of the stack's sites for which the release is not to blame, and returns the names of those routes.
fn take_earlier_troubles(release: &Release, snapshot: &mut Snapshot) -> BTreeSet<String> {
    let services = BTreeSet::from_iter(stack_services(release, Swarm::of(snapshot)).cloned());
    let observations = snapshot.lists.as_mut().and_then(|lists| lists.observations.as_mut());
    let mut names = BTreeSet::new();
    if let Some(all) = observations
        && release.state() == release::State::Deployed
    {
        for route in all.routes.iter_mut().filter(|it| services.contains(&it.service_name)) {
            let is_earlier =
                |trouble: &mut _| is_earlier(trouble, &route.service_name, release, all.clock_ms);
            if route.trouble.take_if(is_earlier).is_some() {
                route.is_failing = false;
                names.insert(route.name.clone());
            }
        }
    }
    names
}

/// Whether the release may have cured a trouble, since no request has failed after its changes, or has left a service
/// alone whose trouble had begun before.
fn is_earlier(trouble: &SiteTrouble, service: &str, release: &Release, clock_ms: i64) -> bool {
    let age_ms = |time_ms: i64| u64::try_from(clock_ms - time_ms).unwrap_or_default();
    let has_changes = release.steps.iter().any(|step| !step.is_unchanged);
    let is_left_alone = release.steps.iter().all(|step| step.service != service);
    (has_changes && trouble.last_age_ms > age_ms(release.ended_ms))
        || (is_left_alone && trouble.first_age_ms > age_ms(release.started_ms))
}

/// The names of all services of the stack. A release of a back end alone can break the site in front of it.
fn stack_services<'a>(release: &'a Release, swarm: Swarm<'a>) -> impl Iterator<Item = &'a String> {
    let own = swarm.0.services.iter().filter(|service| service.stack() == Some(&release.stack));
    own.map(|service| &service.spec.name)
}

fn is_about_site_of_stack(finding: &Finding, release: &Release, swarm: Swarm<'_>) -> bool {
    finding.kind == Kind::RouteFailing
        && stack_services(release, swarm).any(|name| *name == finding.subject)
}

/// Whether a finding is critical, and says that one of the release's services or a site of its stack does not serve.
fn is_outage(finding: &Finding, release: &Release, swarm: Swarm<'_>) -> bool {
    let is_own = release.steps.iter().any(|step| step.service == finding.subject);
    finding.severity == Severity::Critical
        && !finding.is_tentative
        && OUTAGES.contains(&finding.kind)
        && (is_own || is_about_site_of_stack(finding, release, swarm))
}

/// The swarm's state once the links have switched, the nodes have made up their minds about the network, the
/// certificates have arrived, and failing sites have had time to recover.
fn settled_snapshot(daemon: &mut Daemon, release: &Release) -> anyhow::Result<Snapshot> {
    let ended = Instant::now();
    let is_encrypting =
        |swarm: Swarm<'_>| encryption::is_under_way(release, swarm, ended.elapsed());
    let mut snapshot = daemon.snapshot(&release.stack)?;
    let waits: [(&str, Duration, Condition<'_>); 4] = [
        (
            "Waiting for the nodes to encrypt their links",
            switch_time_max(Swarm::of(&snapshot).0),
            &is_encrypting,
        ),
        ("Checking the network", DOUBT_MAX, &connectivity::is_in_doubt),
        ("Waiting for certificates", ORDER_MAX, &|swarm| lacks_certificates(release, swarm)),
        ("Waiting for failing sites to recover", RECOVERY_MAX, &|swarm| {
            has_failing_sites(release, swarm)
        }),
    ];
    for (text, limit, is_unsettled) in waits {
        let limit = limit.min(Duration::from_millis(release.timeout_ms));
        let began = Instant::now();
        let must_wait = |snapshot: &Snapshot| {
            release.state() == release::State::Deployed
                && is_unsettled(Swarm::of(snapshot))
                && began.elapsed() < limit
                && !interrupt::has_occurred()
        };
        if must_wait(&snapshot) {
            say(text);
        }
        while must_wait(&snapshot) {
            sleep(PAUSE);
            // The last state stands in while a manager restarts.
            snapshot = daemon.snapshot(&release.stack).unwrap_or(snapshot);
        }
    }
    Ok(snapshot)
}

fn lacks_certificates(release: &Release, swarm: Swarm<'_>) -> bool {
    let mut routes = release.steps.iter().flat_map(|step| swarm.0.routes_of(&step.service));
    routes.any(|(_, state)| state == RouteState::Ordering)
}

fn has_failing_sites(release: &Release, swarm: Swarm<'_>) -> bool {
    let mut routes = stack_services(release, swarm).flat_map(|name| swarm.0.routes_of(name));
    routes.any(|(route, _)| route.trouble.is_some())
}

/// Prints the findings of `swarm status` that concern the release.
fn show_findings(release: &Release, snapshot: &Snapshot) {
    let mut suggests_update = false;
    for finding in Report::of(snapshot).findings {
        if concerns_release(&finding, release, Swarm::of(snapshot)) {
            suggests_update |= finding
                .remedies
                .iter()
                .any(|remedy| remedy.command.starts_with("docker service update"));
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

/// Whether a finding is about one of the release's services, or keeps services from reaching each other as they should.
fn concerns_release(finding: &Finding, release: &Release, swarm: Swarm<'_>) -> bool {
    let Some(step) = release.steps.iter().find(|step| step.service == finding.subject) else {
        return match finding.kind {
            Kind::ReadableTraffic => !encryption::readable_links(release, swarm).is_empty(),
            Kind::RouteFailing => is_about_site_of_stack(finding, release, swarm),
            kind => matches!(kind, Kind::NetworkFailing | Kind::PeersUnreachable),
        };
    };
    let is_done = step.state() == step::State::Done;
    match finding.kind {
        // The service has recovered from its crashes. A scheduled job was not run, so nobody has seen it recover.
        Kind::TasksFailing if is_done => swarm
            .service(&step.service)
            .is_some_and(|service| service.spec.labels.contains_key(cron::EXPRESSION)),
        // The step says why it was rolled back, and only another deployment should try again.
        Kind::RolledBack if !is_done => !step.is_reverted,
        _ => true,
    }
}

/// The last lines of the task that has failed, or else of the newest one that the step has made.
fn show_output(daemon: &mut Daemon, swarm: Swarm<'_>, step: &Step) {
    let name = &step.service;
    let own = swarm.service(name).into_iter().flat_map(|service| swarm.tasks(service));
    // After a rollback, the tasks that should run have the old version.
    let newest = own
        .filter(|task| !(step.is_reverted && task.is_wanted()))
        .max_by_key(|task| task.created_at);
    let task = match &step.failure {
        Some(failure) => swarm.0.tasks.iter().find(|task| task.id.0 == failure.task_id),
        None => newest,
    };
    // The command would wait for the log of a task that has no node.
    let reachable =
        task.filter(|task| swarm.node(&task.node_id).is_some_and(|node| !node.is_down()));
    let log = reachable.map(|task| daemon.last_lines(&task.id.0, OUTPUT_LINES));
    let recorded = step.failure.as_ref().map(|failure| failure.output.clone());
    let output = log.filter(|log| !log.is_empty()).or(recorded).unwrap_or_default();
    if let Some(failure) = &step.failure {
        say("");
        say(&format!("A task of {name} has ended: {}", failure.error));
    } else if !output.is_empty() {
        say("");
        say(&format!("The last lines of {name}:"));
    }
    output.lines().for_each(|line| say(&format!("    | {}", line.replace('\t', " "))));
}

/// Warns of the project's files that a volume has not taken. A running task names them in its error field.
fn show_kept_files(release: &Release, swarm: Swarm<'_>) {
    let services = release.steps.iter().filter_map(|step| swarm.service(&step.service));
    for service in services.filter(|service| service.spec.labels.contains_key(FOLDERS)) {
        let notices = swarm.tasks(service).filter(|task| task.runs()).map(|task| &task.status.err);
        for notice in BTreeSet::from_iter(notices.filter(|notice| !notice.is_empty())) {
            crate::warn(&format!("{} {notice}", service.spec.name));
        }
    }
}

/// Prints a table of what runs now.
fn show_services(release: &Release, swarm: Swarm<'_>) {
    let mut rows = Vec::new();
    for step in &release.steps {
        let service = swarm.service(&step.service);
        let running: Vec<_> = service
            .iter()
            .flat_map(|service| swarm.tasks(service))
            .filter(|task| task.runs())
            .collect();
        let nodes: BTreeSet<_> = running
            .iter()
            .filter_map(|task| swarm.node(&task.node_id))
            .map(|node| node.name())
            .collect();
        let ports = service
            .iter()
            .flat_map(|service| &service.endpoint.ports)
            .map(|port| format!("{}/{}", port.published, port.protocol));
        let label = service.and_then(|service| service.spec.labels.get(loopback::LABEL));
        let on_loopback = label.and_then(|label| loopback::parse(label).ok()).unwrap_or_default();
        let ports = ports.chain(on_loopback.iter().map(loopback::shown));
        rows.push([
            step.service.clone(),
            running.len().to_string(),
            shortened(nodes.into_iter().map(str::to_owned).collect()),
            shortened(ports.collect()),
            plan::outcome(step),
        ]);
    }
    rows.sort();
    say("");
    let titles = ["SERVICE", "RUNNING", "NODES", "PORTS", "STATE"];
    terminal::columns(titles, rows.iter().map(<[_; 5]>::each_ref))
        .iter()
        .for_each(|line| say(line));
}

/// Prints the addresses of the stack's sites. Fails if one of them doesn't work.
fn check_sites(release: &Release, swarm: Swarm<'_>) -> anyhow::Result<()> {
    let mut failed = Vec::new();
    let mut failing = Vec::new();
    for step in &release.steps {
        let labels = swarm.service(&step.service).map(|service| service.spec.labels.clone());
        let http = Http::read(&labels.into_iter().flatten().collect()).ok().flatten();
        for (route, state) in swarm.0.routes_of(&step.service) {
            match state {
                RouteState::Ordering | RouteState::Broken(_) => failed.push(route.name.clone()),
                RouteState::Failing => failing.push(route.name.clone()),
                _ => {
                    if let Some(remark) = remark(http.as_ref(), &route.name) {
                        say(&format!("{}: {}{remark}", plan::key(release, step), route_url(route)));
                    }
                }
            }
        }
    }
    ensure!(
        failing.is_empty(),
        "release {} is in place, but nearly all requests to {} fail",
        release.number,
        shortened(failing)
    );
    ensure!(
        failed.is_empty(),
        "the stack is deployed, but the proxy can't serve {}",
        shortened(failed)
    );
    Ok(())
}

/// What follows a route's address. `None` for a route that only a scope has added, which is no site.
fn remark(http: Option<&Http>, route: &str) -> Option<String> {
    let mut routes = http.into_iter().flat_map(|http| &http.options);
    let Some((name, options)) = routes.find(|(name, _)| name.to_string() == route) else {
        return Some(String::new());
    };
    match &options.redirect_to {
        Some(host) => Some(format!(" redirects to {host}")),
        None => http?.listed.contains(name).then(String::new),
    }
}

fn shortened(items: Vec<String>) -> String {
    const SHOWN_MAX: usize = 3;
    match items.split_at_checked(SHOWN_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => items.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(severity: Severity, kind: Kind, subject: &str) -> Finding {
        Finding {
            severity,
            kind,
            subject: subject.to_owned(),
            problem: String::new(),
            reason: String::new(),
            output: String::new(),
            path: String::new(),
            remedies: Vec::new(),
            is_tentative: false,
            victims: swarm_status::Victims::OfSubject,
        }
    }

    /// The stack `shop` has the service `front`.
    fn lists() -> swarm_status::Lists {
        let front =
            r#"{"Spec": {"Name": "front", "Labels": {"com.docker.stack.namespace": "shop"}}}"#;
        swarm_status::Lists {
            nodes: Vec::new(),
            services: vec![serde_json::from_str(front).expect("a service")],
            tasks: Vec::new(),
            networks: Vec::new(),
            volumes: Vec::new(),
            observations: None,
        }
    }

    #[test]
    fn a_site_that_was_left_alone_counts_only_if_it_has_begun_to_fail_since_the_start() {
        let steps = vec![Step { service: "web".to_owned(), ..Step::default() }];
        let release = Release { steps, started_ms: 80, ended_ms: 90, ..Release::default() };
        for (service, first_age_ms, last_age_ms, expected) in [
            ("web", 30, 1, false),
            ("web", 30, 11, true),
            ("front", 19, 1, false),
            ("front", 19, 11, true),
            ("front", 21, 1, true),
        ] {
            let trouble = SiteTrouble { first_age_ms, last_age_ms, ..SiteTrouble::default() };
            assert_eq!(
                is_earlier(&trouble, service, &release, 100),
                expected,
                "{service} {trouble:?}"
            );
        }
    }

    #[test]
    fn findings_that_a_step_has_settled_or_that_are_about_others_are_left_out() {
        use step::State::{Done, Failed};

        let lists = lists();
        for (state, is_reverted, kind, subject, is_shown) in [
            (Done, false, Kind::TasksFailing, "web", false),
            (Failed, false, Kind::TasksFailing, "web", true),
            (Done, false, Kind::DeadPort, "web", true),
            (Failed, true, Kind::RolledBack, "web", false),
            (Failed, false, Kind::RolledBack, "web", true),
            (Done, false, Kind::DeadPort, "other", false),
            (Done, false, Kind::PeersUnreachable, "node", true),
            (Done, false, Kind::ReadableTraffic, "node", false),
        ] {
            let step = Step {
                service: "web".to_owned(),
                state: state.into(),
                is_reverted,
                ..Step::default()
            };
            let release = Release { steps: vec![step], ..Release::default() };
            let finding = finding(Severity::Warning, kind, subject);
            assert_eq!(
                concerns_release(&finding, &release, Swarm(&lists)),
                is_shown,
                "{state:?} {kind} {subject}"
            );
        }
    }

    #[test]
    fn only_an_outage_of_its_own_services_or_its_stacks_sites_fails_a_deployment() {
        let steps = vec![Step { service: "web".to_owned(), ..Step::default() }];
        let release = Release { stack: "shop".to_owned(), steps, ..Release::default() };
        for (severity, kind, subject, fails) in [
            (Severity::Critical, Kind::RouteFailing, "web", true),
            (Severity::Critical, Kind::RouteFailing, "other", false),
            (Severity::Critical, Kind::RouteFailing, "front", true),
            (Severity::Critical, Kind::DeadPort, "front", false),
            (Severity::Warning, Kind::RouteFailing, "web", false),
            (Severity::Critical, Kind::BackupOverdue, "web", false),
        ] {
            let finding = finding(severity, kind, subject);
            assert_eq!(
                is_outage(&finding, &release, Swarm(&lists())),
                fails,
                "{severity} {kind} {subject}"
            );
        }
    }
}

//! Judges a new release and records it.
//!
//! All its steps are rehearsed in a transaction that is dropped, so a release that would be refused halfway changes nothing.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use swarm_orchestrator::release::access::denied_everywhere;
use swarm_orchestrator::release::changes::{self, Part};
use swarm_orchestrator::release::volumes::changed_volume;
use swarm_orchestrator::release::{self, Rerun, history, name_of, removal, service_in};
use swarm_proto::releases::release::State;
use swarm_proto::releases::{Content, Release, ServiceContent, Step, Submission};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::timestamp::unix_ms;
use swarm_proto::v1::{Annotations, Node, Service, ServiceSpec};
use swarm_sites::admission;
use swarm_store::{Error, Object as _, Tables, Transaction, releases};
use swarm_task_rules::labels::http::Http;
use tonic::Status;

use super::super::endpoint_spec::{changes_ports, check_own_ports};
use super::super::names::check_dns_name;
use super::super::{Control, invalid_argument, service};
use super::{files, networks, placement, ports};
use crate::failure::Failure;

/// The leader looks at all steps of a release many times a second.
const SERVICES_MAX: usize = 500;

/// How a rehearsal ends. It is always the transaction's error, so that nothing is stored.
struct Rehearsed(Result<Box<Release>, Failure>);

impl From<Error> for Rehearsed {
    fn from(error: Error) -> Self {
        Self(Err(error.into()))
    }
}

pub(super) async fn submit(
    control: &Control,
    mut submission: Submission,
) -> Result<Release, Failure> {
    let mut release = match find_repeated(&control.store.view(), &submission) {
        Some(release) => release,
        None => {
            check(&submission)?;
            submission.services = in_start_order(submission.services)?;
            files::keep_passwords(&control.store.view(), &mut submission);
            check_on_this_node(control, &submission).await?;
            let placements = placement::place(control, &mut submission).await?;
            ports::check(control, &mut submission).await?;
            let rehearsal = control.store.transact_for_client(|transaction| {
                Err::<(), _>(Rehearsed(rehearse(transaction, &submission).map(Box::new)))
            });
            let rehearsed = *rehearsal.await.err().ok_or_else(invalid_argument)?.0?;
            if submission.is_dry_run {
                return Ok(Release { placements, ..rehearsed });
            }
            submission.release.get_or_insert_default().warnings = rehearsed.warnings;
            control.store.update_for_client(|transaction| record(transaction, &submission)).await?
        }
    };
    // A transaction takes a few large secrets at most.
    while release.state() == State::Running && files::are_missing(&control.store.view(), &release) {
        let (stack, number) = (&release.stack, release.number);
        let stored = control.store.update_for_client(|transaction| {
            let content = releases::content(transaction, stack, number).unwrap_or_default();
            let count = files::store_some(transaction, &content, &submission)?;
            Ok::<_, Failure>(releases::get(transaction, stack, number).filter(|_| count > 0))
        });
        let Some(stored) = stored.await? else { break };
        release = stored;
    }
    Ok(release)
}

/// The release that an earlier attempt of the same request has made.
fn find_repeated(tables: &Tables, submission: &Submission) -> Option<Release> {
    let sent = submission.release.as_ref().filter(|it| !it.id.is_empty())?;
    releases::of_stack(tables, &sent.stack).into_iter().find(|release| release.id == sent.id)
}

fn check(submission: &Submission) -> Result<(), Status> {
    let stack = &submission.release.as_ref().ok_or_else(invalid_argument)?.stack;
    // A stack's name may end in `_` or `-`, since it is only the beginning of its services' names.
    check_dns_name(Some(&Annotations { name: format!("{stack}0"), ..Annotations::default() }))
        .map_err(|_| Status::invalid_argument(format!("{stack:?} is no valid name of a stack")))?;
    if submission.services.len() > SERVICES_MAX {
        return Err(Status::invalid_argument(format!(
            "a release has at most {SERVICES_MAX} services"
        )));
    }
    let mut names = BTreeSet::new();
    for service in &submission.services {
        let spec = service.spec.as_ref().ok_or_else(invalid_argument)?;
        let name = name_of(spec);
        if stack_of(spec.annotations.as_ref()) != Some(stack) {
            return Err(Status::invalid_argument(format!(
                "{name} lacks the label {STACK_LABEL}={stack}"
            )));
        }
        if !names.insert(name.to_lowercase()) {
            return Err(Status::invalid_argument(format!("the release has two services {name}")));
        }
    }
    Ok(())
}

fn stack_of(annotations: Option<&Annotations>) -> Option<&String> {
    annotations?.labels.get(STACK_LABEL)
}

fn name(service: &ServiceContent) -> &str {
    service.spec.as_ref().map_or("", name_of)
}

/// Each service comes after those of its dependencies that the release has.
fn in_start_order(mut rest: Vec<ServiceContent>) -> Result<Vec<ServiceContent>, Status> {
    let mut ordered = Vec::new();
    while let Some(first) = rest.first() {
        let cycle = format!("the dependencies of {} form a cycle", name(first));
        let open: BTreeSet<String> = rest.iter().map(|it| name(it).to_owned()).collect();
        let count = ordered.len();
        ordered.extend(rest.extract_if(.., |it| !it.after.iter().any(|name| open.contains(name))));
        if ordered.len() == count {
            return Err(Status::invalid_argument(cycle));
        }
    }
    Ok(ordered)
}

/// The checks of single requests that need more than the tables.
async fn check_on_this_node(control: &Control, submission: &Submission) -> Result<(), Status> {
    let tables = control.store.view();
    for spec in submission.services.iter().filter_map(|it| it.spec.as_ref()) {
        let present = tables.by_name::<Service>(name_of(spec)).and_then(|it| it.spec.as_ref());
        if present.is_none_or(|present| changes_ports(present, spec)) {
            check_own_ports(control, spec).map_err(|it| about(name_of(spec), it.into()))?;
        }
        if let Some(what) = denied_everywhere(tables.iter::<Node>().map(|it| &**it), spec, present)
        {
            return Err(Status::failed_precondition(format!(
                "{} needs {what}, which no node allows; start a daemon with --allow-service-devices or --allow-service-privileged",
                name_of(spec)
            )));
        }
        service::confirm_copies(control, spec, present).await?;
    }
    Ok(())
}

fn about(name: &str, failure: Failure) -> Status {
    let status = Status::from(failure);
    Status::new(status.code(), format!("{name}: {}", status.message()))
}

/// Warns of each route that an earlier specification opens. Whoever rolls back is thinking of the program, and may have
/// forgotten that the guard is newer.
fn lost_guards(tables: &Tables, earlier: &ServiceSpec) -> Vec<String> {
    let name = name_of(earlier);
    let present = tables.by_name::<Service>(name).and_then(|service| service.spec.as_ref());
    let (Some(before), Some(after)) = (present.and_then(routes_of), routes_of(earlier)) else {
        return Vec::new();
    };
    let warnings = before.opened_by(&after).map(|route| {
        format!(
            "{name}: {route} loses its password or its list of allowed addresses in this rollback"
        )
    });
    warnings.collect()
}

fn routes_of(spec: &ServiceSpec) -> Option<Http> {
    Http::read(&spec.annotations.as_ref()?.labels).ok()?
}

/// Does all that the release would do at once. Returns the release with its warnings.
fn rehearse(
    transaction: &mut Transaction<'_>,
    submission: &Submission,
) -> Result<Release, Failure> {
    let (mut release, content) = prepare(transaction, submission)?;
    files::store_all(transaction, &content, submission)?;
    for spec in content.services.iter().filter(|it| !it.is_left_alone).flat_map(|it| &it.spec) {
        if release.rollback_to != 0 {
            release.warnings.extend(lost_guards(transaction, spec));
        }
        let displaced = removal::in_the_way(transaction, &release, spec);
        let ids: Vec<String> = displaced.iter().map(|service| service.id.clone()).collect();
        ids.iter().try_for_each(|id| transaction.delete::<Service>(id))?;
        release::files::publish_for(transaction, &content, spec)?;
        let name = name_of(spec);
        let warnings = service::put_for_release(transaction, spec.clone(), Rerun::AsLabelled)
            .map_err(|failure| about(name, failure))?;
        release.warnings.extend(warnings.into_iter().map(|warning| format!("{name}: {warning}")));
    }
    if release.rollback_to == 0 && submission.is_dry_run {
        let unchanged = release.steps.iter().filter(|step| step.changes.is_empty());
        let jobs = unchanged
            .map(|step| &step.service)
            .filter(|name| release::runs_again_on_new_data(&content, transaction, name));
        release.warnings.extend(jobs.map(|name| {
            format!(
                "{name}: the job would run again, since a service that it depends on has other data"
            )
        }));
    }
    release::files::publish_all(transaction, &content)?;
    for secret in content.files.iter().filter(|file| file.is_secret) {
        admission::check_secret(transaction, &secret.name, transaction.now())?;
    }
    Ok(release)
}

fn record(transaction: &mut Transaction<'_>, submission: &Submission) -> Result<Release, Failure> {
    let (release, content) = prepare(transaction, submission)?;
    let writes = releases::put_content(transaction, &content);
    writes.into_iter().try_for_each(|write| transaction.write(write))?;
    release::put(transaction, &release)?;
    files::store_some(transaction, &content, submission)?;
    let all = releases::of_stack(transaction, &release.stack);
    let mut deletions = history::surplus(&all).into_iter().flat_map(releases::delete);
    deletions.try_for_each(|write| transaction.write(write))?;
    Ok(release)
}

/// Creates or changes the release's networks, and works out its steps and its content.
fn prepare(
    transaction: &mut Transaction<'_>,
    submission: &Submission,
) -> Result<(Release, Content), Failure> {
    let sent = submission.release.clone().unwrap_or_default();
    let stack = sent.stack;
    let last = releases::of_stack(transaction, &stack).pop().unwrap_or_default();
    if last.number != submission.last_number
        || (last.number > 0 && last.state() == State::Running && !submission.is_dry_run)
    {
        let Release { number, user, .. } = last;
        return Err(
            Status::aborted(format!("{user} has just begun release {number} of {stack}")).into()
        );
    }
    let earlier = releases::content(transaction, &stack, last.number).unwrap_or_default();
    let networks = networks::provide(transaction, submission)?;
    // After the rehearsal, the submission has these already.
    let mut warnings = sent.warnings;
    warnings.retain(|warning| !networks.warnings.contains(warning));
    warnings.extend(networks.warnings);
    let mut content = Content {
        stack: stack.clone(),
        number: last.number + 1,
        networks: networks.contents,
        files: files::choose(transaction, submission, &earlier)?,
        services: submission.services.clone(),
    };
    for service in &mut content.services {
        let name = name(service).to_owned();
        complete(transaction, &stack, &content.files, service)
            .map_err(|it| about(&name, it.into()))?;
    }
    let release = Release {
        number: content.number,
        started_ms: unix_ms(transaction.now()),
        steps: steps(transaction, &content, sent.rollback_to != 0),
        stack,
        id: sent.id,
        user: sent.user,
        git_commit: sent.git_commit,
        rollback_to: sent.rollback_to,
        timeout_ms: sent.timeout_ms,
        removals: sent.removals,
        warnings,
        network_changes: networks.changes,
        ..Release::default()
    };
    add_other_services(transaction, &release, &mut content);
    let repeated = history::repeated_by(transaction, &content);
    let is_repetition = repeated.is_some();
    let same_version =
        repeated.or_else(|| releases::get(transaction, &release.stack, release.rollback_to));
    let Release { working_sites, failing_sites, .. } = same_version.unwrap_or_default();
    Ok((Release { is_repetition, working_sites, failing_sites, ..release }, content))
}

/// Gives a service the IDs of what it refers to, and records what it has now.
fn complete(
    tables: &Tables,
    stack: &String,
    own_files: &[swarm_proto::releases::File],
    service: &mut ServiceContent,
) -> Result<(), Status> {
    let spec = service.spec.get_or_insert_default();
    networks::resolve(tables, spec)?;
    files::resolve(tables, own_files, spec)?;
    let present = tables.by_name::<Service>(name_of(spec));
    if present.is_some_and(|it| stack_of(it.annotations()) != Some(stack)) {
        return Err(Status::already_exists("the service exists outside this stack"));
    }
    if let Some(name) = present.and_then(|it| changed_volume(tables, it, spec)) {
        return Err(Status::failed_precondition(format!(
            "the volume {name} keeps the driver and the options with which it was created; give it another name in the \
             file to get a new, empty volume"
        )));
    }
    let present = present.and_then(|it| it.spec.clone());
    let is_as_judged = match (&service.judged_spec, &present) {
        (Some(judged), Some(present)) => changes::between(judged, present).is_empty(),
        (judged, present) => judged.is_none() && present.is_none(),
    };
    if !is_as_judged {
        return Err(Status::aborted("somebody has just changed the service"));
    }
    if service.is_left_alone {
        service.spec = present;
    }
    Ok(())
}

fn steps(tables: &Tables, content: &Content, is_rollback: bool) -> Vec<Step> {
    let baseline = history::baseline(tables, &content.stack);
    let step = |service: &ServiceContent| {
        let wanted = service.spec.clone().unwrap_or_default();
        let present = service.judged_spec.as_ref();
        let mut parts = present.map_or(vec![Part::Created], |it| changes::between(it, &wanted));
        if is_rollback && release::is_left_by_rollback(tables, &content.stack, name(service)) {
            parts.clear();
        }
        let released: Option<&ServiceSpec> = baseline.get(name(service));
        let mut by_hand = released.zip(present).map_or_default(|(a, b)| changes::between(a, b));
        by_hand.retain(|part| parts.contains(part));
        let mut words = changes::words(&parts);
        if present.is_some() {
            words.extend(release::files::changes_of_site(tables, content, &wanted));
        }
        Step {
            service: name(service).to_owned(),
            after: service.after.clone(),
            after_start: service.after_start.clone(),
            changes: words,
            undone: changes::words(&by_hand),
            ..Step::default()
        }
    };
    content.services.iter().map(step).collect()
}

/// Records the rest of the stack as it is, so that a rollback can return to the whole.
fn add_other_services(tables: &Tables, release: &Release, content: &mut Content) {
    let contents = |it: &Release| releases::content(tables, &it.stack, it.number);
    // The last release lacks a service that it has failed to remove.
    let earlier: LazyCell<Vec<Content>, _> = LazyCell::new(|| {
        releases::of_stack(tables, &release.stack).iter().rev().filter_map(contents).collect()
    });
    let own =
        tables.iter::<Service>().filter(|it| stack_of(it.annotations()) == Some(&release.stack));
    for service in own {
        let name = service.name();
        if service_in(content, name).is_some() || release.removals.iter().any(|it| it == name) {
            continue;
        }
        let last = earlier.iter().find_map(|earlier| service_in(earlier, name));
        content.services.push(ServiceContent {
            spec: service.spec.clone(),
            after: last.map_or_default(|it| it.after.clone()),
            after_start: last.map_or_default(|it| it.after_start.clone()),
            is_left_alone: true,
            is_pinned: last.is_some_and(|it| it.is_pinned),
            ..ServiceContent::default()
        });
    }
}

//! Chooses and stores the versions of a new release's secrets and configs.

use std::collections::BTreeSet;

use prost::Message as _;
use swarm_orchestrator::release::files::{exists, first_missing};
use swarm_orchestrator::versions::{self, Versioned, public_name};
use swarm_proto::id::new_id;
use swarm_proto::releases::{Content, File, Release, Submission};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Annotations, Config, ConfigSpec, Secret, SecretSpec, ServiceSpec};
use swarm_store::{Tables, Transaction, releases};
use swarm_task_rules::labels::http::Claim;
use tonic::Status;

use super::super::{config, secret};
use crate::failure::Failure;

/// A generous allowance for what the store adds to an object.
const META_BYTES_MAX: usize = 1024;

/// Makes a rollback keep the present passwords of its sites, and warn of that. An earlier version would admit users who
/// have been removed since.
pub(super) fn keep_passwords(tables: &Tables, submission: &mut Submission) {
    let Some(release) = &mut submission.release else { return };
    let annotations =
        submission.services.iter().filter_map(|it| it.spec.as_ref()?.annotations.as_ref());
    let names: BTreeSet<String> =
        annotations.flat_map(|it| Claim::of(&it.labels).passwords).collect();
    // Only a rollback names versions that the store has already.
    for file in submission.files.iter_mut().filter(|it| it.is_secret && names.contains(&it.name)) {
        let Some(present) = tables.by_name::<Secret>(&file.name) else { continue };
        let annotations = present.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
        let labels = annotations.map_or_default(|it| it.labels.clone());
        if present.id != file.id && labels.get(STACK_LABEL) == Some(&release.stack) {
            file.id.clone_from(&present.id);
            file.labels = labels;
            release.warnings.push(format!(
                "the sites keep the present passwords in secret {}; to get the earlier ones back, deploy them again",
                file.name
            ));
        }
    }
}

/// The version of each file. The same data keeps its version, so that no task is replaced for it.
pub(super) fn choose(
    tables: &Tables,
    submission: &Submission,
    earlier: &Content,
) -> Result<Vec<File>, Status> {
    let mut files = submission.files.clone();
    if let Some(File { name, .. }) = files.iter().find(|file| !exists(tables, file)) {
        return Err(Status::failed_precondition(format!(
            "the secret or config {name} was removed, together with its earlier versions"
        )));
    }
    for spec in &submission.secrets {
        secret::check_spec(spec)?;
        let is_same = |it: &Secret| {
            it.spec
                .as_ref()
                .is_some_and(|it| it.data == spec.data && it.templating == spec.templating)
        };
        let file = version(tables, submission, earlier, spec.annotations.as_ref(), is_same);
        files.push(File { is_secret: true, ..file });
    }
    for spec in &submission.configs {
        config::check_spec(spec)?;
        let is_same = |it: &Config| {
            it.spec
                .as_ref()
                .is_some_and(|it| it.data == spec.data && it.templating == spec.templating)
        };
        files.push(version(tables, submission, earlier, spec.annotations.as_ref(), is_same));
    }
    Ok(files)
}

fn version<T: Versioned>(
    tables: &Tables,
    submission: &Submission,
    earlier: &Content,
    annotations: Option<&Annotations>,
    is_same: impl Fn(&T) -> bool,
) -> File {
    let Annotations { name, labels, .. } = annotations.cloned().unwrap_or_default();
    // A release that has failed may have left a version with some services.
    let present =
        submission.services.iter().filter_map(|it| it.judged_spec.as_ref()?.task.as_ref());
    let in_use = present.flat_map(|task| match &task.runtime {
        Some(Runtime::Container(container)) => T::references(container).map(|(id, _)| id).collect(),
        _ => Vec::new(),
    });
    let ids = in_use.chain(earlier.files.iter().map(|file| file.id.as_str()));
    let versions =
        ids.filter_map(|id| tables.get::<T>(id)).filter(|it| public_name(it.name()) == name);
    let same = versions.chain(tables.by_name::<T>(&name)).find(|it| is_same(it));
    let id = same.map_or_else(new_id, |it| it.id().to_owned());
    File { id, name, labels, is_secret: false }
}

/// Gives the references of a service their IDs: those of the release's own versions, or of whatever has the name.
pub(super) fn resolve(tables: &Tables, own: &[File], spec: &mut ServiceSpec) -> Result<(), Status> {
    let Some(Runtime::Container(container)) = &mut spec.task.get_or_insert_default().runtime else {
        return Ok(());
    };
    for it in container.secrets.iter_mut().filter(|it| it.secret_id.is_empty()) {
        let secrets = own.iter().filter(|file| file.is_secret);
        it.secret_id = id_of::<Secret>(tables, secrets, "secret", &it.secret_name)?;
    }
    for it in container.configs.iter_mut().filter(|it| it.config_id.is_empty()) {
        let configs = own.iter().filter(|file| !file.is_secret);
        it.config_id = id_of::<Config>(tables, configs, "config", &it.config_name)?;
    }
    Ok(())
}

fn id_of<'a, T: Versioned>(
    tables: &Tables,
    mut own: impl Iterator<Item = &'a File>,
    kind: &str,
    name: &str,
) -> Result<String, Status> {
    let id = own.find(|file| file.name == name).map(|file| file.id.clone());
    id.or_else(|| Some(tables.by_name::<T>(name)?.id().to_owned()))
        .ok_or_else(|| Status::not_found(format!("{kind} not found: {name}")))
}

pub(super) fn are_missing(tables: &Tables, release: &Release) -> bool {
    let content = releases::content(tables, &release.stack, release.number);
    content.is_some_and(|content| first_missing(tables, &content).is_some())
}

/// Stores as many of the new versions as fit into a client's transaction. Returns their number.
pub(super) fn store_some(
    transaction: &mut Transaction<'_>,
    content: &Content,
    submission: &Submission,
) -> Result<usize, Failure> {
    store(transaction, content, submission, Transaction::room_for_client)
}

/// Stores all new versions, in a transaction that is going to be dropped.
pub(super) fn store_all(
    transaction: &mut Transaction<'_>,
    content: &Content,
    submission: &Submission,
) -> Result<(), Failure> {
    store(transaction, content, submission, |_| usize::MAX).map(drop)
}

fn store<'t>(
    transaction: &mut Transaction<'t>,
    content: &Content,
    submission: &Submission,
    room: fn(&Transaction<'t>) -> usize,
) -> Result<usize, Failure> {
    let mut count = 0;
    for file in &content.files {
        if exists(transaction, file) {
            continue;
        }
        let id = file.id.clone();
        let has_name =
            |it: &Option<Annotations>| it.as_ref().is_some_and(|it| it.name == file.name);
        let fits = |bytes: usize| bytes + META_BYTES_MAX <= room(transaction);
        let is_secret = |it: &&SecretSpec| {
            file.is_secret && has_name(&it.annotations) && fits(it.encoded_len())
        };
        let is_config = |it: &&ConfigSpec| {
            !file.is_secret && has_name(&it.annotations) && fits(it.encoded_len())
        };
        if let Some(spec) = submission.secrets.iter().find(is_secret).cloned() {
            transaction.create(versions::hidden(Secret {
                id,
                spec: Some(spec),
                ..Secret::default()
            }))?;
            count += 1;
        } else if let Some(spec) = submission.configs.iter().find(is_config).cloned() {
            transaction.create(versions::hidden(Config {
                id,
                spec: Some(spec),
                ..Config::default()
            }))?;
            count += 1;
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use swarm_proto::releases::ServiceContent;

    use super::*;

    fn annotations(name: &str, labels: &[(&str, &str)]) -> Annotations {
        let labels = labels.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
        Annotations { name: name.into(), labels: labels.collect(), ..Annotations::default() }
    }

    #[test]
    fn a_rollback_keeps_only_the_present_passwords_of_its_own_stack() {
        let mut tables = Tables::default();
        let mut files = Vec::new();
        for (name, stack) in [("users", "shop"), ("token", "shop"), ("foreign", "blog")] {
            let annotations = Some(annotations(name, &[(STACK_LABEL, stack)]));
            let spec = Some(SecretSpec { annotations, ..SecretSpec::default() });
            let secret = Secret { id: format!("new-{name}"), spec, ..Secret::default() };
            tables.create(secret).expect("a new secret");
            let id = format!("old-{name}");
            files.push(File { id, name: name.into(), is_secret: true, ..File::default() });
        }
        let labels = [
            ("swarm.http", "a.test"),
            ("swarm.http.password", "secret:users"),
            ("swarm.http.password@/x", "secret:foreign"),
        ];
        let annotations = Some(annotations("shop_web", &labels));
        let spec = Some(ServiceSpec { annotations, ..ServiceSpec::default() });
        let mut submission = Submission {
            release: Some(Release { stack: "shop".into(), rollback_to: 1, ..Release::default() }),
            services: vec![ServiceContent { spec, ..ServiceContent::default() }],
            files,
            ..Submission::default()
        };
        keep_passwords(&tables, &mut submission);
        let ids = Vec::from_iter(submission.files.iter().map(|file| file.id.as_str()));
        assert_eq!(ids, ["new-users", "old-token", "old-foreign"]);
        assert_eq!(submission.release.expect("a release").warnings.len(), 1);
    }
}

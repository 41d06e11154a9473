//! Chooses and stores the versions of a new release's secrets and configs.

use prost::Message as _;
use swarm_orchestrator::release::files::{exists, first_missing};
use swarm_orchestrator::versions::{self, Versioned, public_name};
use swarm_proto::id::new_id;
use swarm_proto::releases::{Content, File, Release, Submission};
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Annotations, Config, ConfigSpec, Secret, SecretSpec, ServiceSpec};
use swarm_store::{Tables, Transaction, releases};
use tonic::Status;

use super::super::{config, secret};
use crate::failure::Failure;

/// A generous allowance for what the store adds to an object.
const META_BYTES_MAX: usize = 1024;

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

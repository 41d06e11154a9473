//! Versions of configs and secrets: new data becomes a new object that takes over the name, and its services follow.
//!
//! ```text
//!  update with new data ──► old object: hidden as NAME~ID ──(nothing refers to it)──► deleted (`Versions`)
//!                       ──► new object: NAME              ──► services: a new specification, a rolling update
//! ```
//!
//! The data of an object never changes, so nodes need no new message, and stock engines work as they are. References
//! keep the name that users know. SwarmKit has no equivalent.

mod holders;
mod sweep;
mod versioned;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::SystemTime;

use prost::Message as _;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Config, ContainerSpec, Secret, Service, ServiceSpec, TaskSpec, Volume};
use swarm_store::{Error, Tables, Transaction};

pub use sweep::Versions;
pub use versioned::Versioned;

use crate::options::stack;
use crate::revise;

/// Separates the name from the ID in the name of an old version. Neither we nor SwarmKit accept it from users.
const SEPARATOR: char = '~';
/// On an old version: some services did not fit into its transaction, and still have to follow.
const UNFINISHED_LABEL: &str = "swarm.replacement-unfinished";
/// A generous allowance for the version and the times that a write adds to a service.
const META_BYTES_MAX: usize = 128;

/// Whether this is the name of an old version.
pub fn is_hidden(name: &str) -> bool {
    name.contains(SEPARATOR)
}

/// The name that an object has or had.
pub fn public_name(name: &str) -> &str {
    name.split_once(SEPARATOR).map_or(name, |(name, _)| name)
}

/// Replaces `old` with `new`, which has its name, and updates the services and volumes that use any version of it.
/// Returns false if the transaction has no room for all services: [`Versions`] then updates the rest.
///
/// # Errors
/// [`Error::OutOfSequence`] if `old` is not the stored version.
pub fn replace<T: Versioned>(
    transaction: &mut Transaction<'_>,
    old: T,
    new: &T,
) -> Result<bool, Error> {
    let old_id = old.id().to_owned();
    // Stock managers apply the changes one by one, and allow each name once.
    transaction.update(hidden(old))?;
    transaction.create(new.clone())?;
    update_users(transaction, &old_id, new, |_| true)
}

/// The object as a version that does not have its name.
pub fn hidden<T: Versioned>(mut object: T) -> T {
    let id = object.id().to_owned();
    let annotations = object.hide();
    annotations.name = format!("{}{SEPARATOR}{id}", annotations.name);
    annotations.labels.remove(UNFINISHED_LABEL);
    object
}

/// Gives a version its name and these labels. Of the services with another version, those that `follows` accepts are
/// updated.
pub(crate) fn publish<T: Versioned>(
    transaction: &mut Transaction<'_>,
    id: &str,
    labels: &HashMap<String, String>,
    follows: impl Fn(&ServiceSpec) -> bool,
) -> Result<(), Error> {
    let Some(mut new) = transaction.get::<T>(id).map(|it| T::clone(it)) else { return Ok(()) };
    if !is_hidden(new.name()) && new.annotations().is_some_and(|it| it.labels == *labels) {
        return Ok(());
    }
    let name = public_name(new.name()).to_owned();
    let old = transaction.by_name::<T>(&name).filter(|old| old.id() != id).map(|it| T::clone(it));
    let old_id = old.as_ref().map(|old| old.id().to_owned());
    old.into_iter().try_for_each(|old| transaction.update(hidden(old)))?;
    let annotations = new.reveal();
    annotations.name = name;
    annotations.labels.clone_from(labels);
    transaction.update(new.clone())?;
    old_id.map_or(Ok(()), |old_id| update_users(transaction, &old_id, &new, follows).map(drop))
}

/// Returns false if the transaction has no room for all services.
fn update_users<T: Versioned>(
    transaction: &mut Transaction<'_>,
    old_id: &str,
    new: &T,
    follows: impl Fn(&ServiceSpec) -> bool,
) -> Result<bool, Error> {
    update_volumes(transaction, old_id, new.id())?;
    let tables = transaction.tables().clone();
    let now = transaction.now();
    let users = tables.iter::<Service>().filter(|it| it.spec.as_ref().is_some_and(&follows));
    for service in users.filter_map(|service| follow(&tables, service, new, now)) {
        if service.encoded_len() + META_BYTES_MAX > transaction.room_for_client() {
            let Some(mut old) = tables.get::<T>(old_id).map(|old| T::clone(old)) else { break };
            old.hide().labels.insert(UNFINISHED_LABEL.to_owned(), String::new());
            return transaction.update(old).map(|()| false);
        }
        transaction.update(service)?;
    }
    Ok(true)
}

/// Points a client's references to old versions at the newest ones, except those that the service has in `current`:
/// these are the result of a rollback.
pub fn renew(tables: &Tables, spec: &mut ServiceSpec, current: Option<&ServiceSpec>) {
    renew_kind::<Secret>(tables, spec, current);
    renew_kind::<Config>(tables, spec, current);
}

fn renew_kind<T: Versioned>(
    tables: &Tables,
    spec: &mut ServiceSpec,
    current: Option<&ServiceSpec>,
) {
    let renewal = |(id, _): (&str, &str)| {
        let old = tables.get::<T>(id).filter(|old| is_hidden(old.name()))?;
        let new = tables.by_name::<T>(public_name(old.name()))?;
        let is_kept = references::<T>(current).any(|(kept, _)| kept == id);
        (!is_kept).then(|| (old.id(), new.id()))
    };
    let renewals: Vec<_> = references::<T>(Some(spec)).filter_map(renewal).collect();
    for (old, new) in renewals {
        redirect::<T>(spec, old, new);
    }
}

/// The service with `new` in place of other versions; `None` if it uses none.
fn follow<T: Versioned>(
    tables: &Tables,
    service: &Service,
    new: &T,
    now: SystemTime,
) -> Option<Service> {
    let is_old = |(id, name): &(&str, &str)| *name == new.name() && *id != new.id();
    let old: Vec<&str> =
        references::<T>(service.spec.as_ref()).filter(is_old).map(|(id, _)| id).collect();
    let first = *old.first()?;
    let mut spec = service.spec.clone()?;
    old.iter().for_each(|old| redirect::<T>(&mut spec, old, new.id()));
    let is_deploy =
        stack(new.annotations()).is_some_and(|name| stack(spec.annotations.as_ref()) == Some(name));
    // A deployment changes each object once.
    let is_same_deploy = is_deploy
        && revise::is_deploying(service, now)
        && references::<T>(service.previous_spec.as_ref()).any(|(id, _)| id == first);
    let mut service = service.clone();
    revise::replace_spec(tables, &mut service, spec, is_same_deploy, now);
    service.deploy_began_at = is_deploy.then(|| from_system_time(now));
    Some(service)
}

/// A cluster volume has no rollback: its driver gets the new secret with the next call.
fn update_volumes(transaction: &mut Transaction<'_>, old: &str, new: &str) -> Result<(), Error> {
    let uses = |volume: &&Arc<Volume>| holders::of_volume(volume).any(|id| id == old);
    let volumes = transaction.iter::<Volume>().filter(uses);
    let volumes: Vec<Volume> = volumes.map(|volume| Volume::clone(volume)).collect();
    for mut volume in volumes {
        let secrets = volume.spec.iter_mut().flat_map(|spec| &mut spec.secrets);
        secrets.filter(|it| it.secret == old).for_each(|it| new.clone_into(&mut it.secret));
        transaction.update(volume)?;
    }
    Ok(())
}

/// The IDs and names of the objects of one kind that a specification refers to.
fn references<T: Versioned>(spec: Option<&ServiceSpec>) -> impl Iterator<Item = (&str, &str)> {
    container(spec.and_then(|spec| spec.task.as_deref())).into_iter().flat_map(T::references)
}

fn redirect<T: Versioned>(spec: &mut ServiceSpec, old: &str, new: &str) {
    let runtime = spec.task.as_mut().and_then(|task| task.runtime.as_mut());
    if let Some(Runtime::Container(container)) = runtime {
        T::redirect(container, old, new);
    }
}

fn container(task: Option<&TaskSpec>) -> Option<&ContainerSpec> {
    match task?.runtime.as_ref()? {
        Runtime::Container(container) => Some(container),
        _ => None,
    }
}

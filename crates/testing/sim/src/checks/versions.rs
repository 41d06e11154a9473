//! Checks the versions of configs: services follow new data, and an old version stays exactly while it is needed.

use std::collections::BTreeSet;

use swarm_orchestrator::versions::is_hidden;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Config, ConfigReference, Service, Task, TaskSpec};
use swarm_store::{Change, Commit, Delta, Object as _, Tables};

use crate::violation::{Violation, violation};

/// Returns the number of new versions in the commit.
pub(crate) fn check(commit: &Commit) -> Result<usize, Violation> {
    let tables = &commit.tables;
    if let Some(id) = needed(tables).into_iter().find(|id| tables.get::<Config>(id).is_none()) {
        return Err(violation!("a config stays while it is needed: {id} is gone"));
    }
    let replaced = commit.changes.iter().filter_map(|change| match change {
        Change::Config(Delta { old: Some(old), new: Some(new) }) if is_hidden(new.name()) => {
            Some(followed(tables, old.name()).map(|()| 1))
        }
        _ => None,
    });
    replaced.sum()
}

/// An old version that nothing needs.
pub(crate) fn leaked(tables: &Tables) -> Option<String> {
    let needed = needed(tables);
    let mut old = tables.iter::<Config>().filter(|config| is_hidden(config.name()));
    let leaked = old.find(|config| !needed.contains(config.id()))?;
    Some(format!("nothing needs the old config {}", leaked.name()))
}

fn followed(tables: &Tables, name: &str) -> Result<(), Violation> {
    let newest = tables.by_name::<Config>(name).map(|config| &config.id);
    let is_behind = |service: &Service| {
        let references = references(service.task_spec());
        references.iter().any(|it| it.config_name == name && Some(&it.config_id) != newest)
    };
    match tables.iter::<Service>().find(|service| is_behind(service)) {
        Some(service) => {
            Err(violation!("services follow a config: {} has an old {name}", service.id))
        }
        None => Ok(()),
    }
}

fn needed(tables: &Tables) -> BTreeSet<&str> {
    let specs = tables.iter::<Service>().flat_map(|it| it.spec.iter().chain(&it.previous_spec));
    let is_live = |task: &Task| !task.has_ended();
    let tasks = tables.iter::<Task>().filter(|task| is_live(task)).map(|task| task.spec.as_deref());
    let all = specs.map(|spec| spec.task.as_deref()).chain(tasks);
    all.flat_map(references).map(|it| it.config_id.as_str()).collect()
}

fn references(task: Option<&TaskSpec>) -> &[ConfigReference] {
    match task.and_then(|task| task.runtime.as_ref()) {
        Some(Runtime::Container(container)) => &container.configs,
        _ => &[],
    }
}

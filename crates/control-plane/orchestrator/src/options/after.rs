//! `swarm.after`: the services that must be healthy, and the jobs that must be complete, before a service starts.

use std::sync::Arc;

use swarm_proto::v1::{Service, ServiceSpec};
use swarm_store::Tables;
use swarm_task_rules::labels::features::after::AFTER;
use swarm_task_rules::labels::service_name::full_names;

use super::label::{Labels, OptionError};
use super::stack;
use super::value::refused;

/// Every waiting task has the names in its status.
const NAMES_MAX: usize = 64;

/// A service that another one starts after.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Dependency {
    /// The full names that it may have, in lower case. The first that exists counts.
    pub(crate) names: Vec<String>,
}

impl Dependency {
    pub(crate) fn find<'a>(&self, tables: &'a Tables) -> Option<&'a Arc<Service>> {
        self.names.iter().find_map(|name| tables.by_name::<Service>(name))
    }
}

/// What a service starts after; nothing if its label is invalid.
pub(crate) fn dependencies(service: &Service) -> Vec<Dependency> {
    let read = |spec: &ServiceSpec| read(spec, &spec.annotations.as_ref()?.labels).ok();
    service.spec.as_ref().and_then(read).unwrap_or_default()
}

/// Refuses malformed names, and the service's own.
pub(super) fn check(spec: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    read(spec, labels).map(drop)
}

fn read(spec: &ServiceSpec, labels: &Labels) -> Result<Vec<Dependency>, OptionError> {
    let Some(text) = labels.get(AFTER) else { return Ok(Vec::new()) };
    let names: Vec<&str> = text.split(',').map(str::trim).take(NAMES_MAX + 1).collect();
    if names.len() > NAMES_MAX {
        return Err(refused(AFTER, text, &format!("expected at most {NAMES_MAX} services")));
    }
    let annotations = spec.annotations.as_ref();
    let parse = |name: &&str| Some(Dependency { names: full_names(name, stack(annotations))? });
    let Some(all) = names.iter().map(parse).collect::<Option<Vec<_>>>() else {
        return Err(refused(AFTER, text, "expected names of services, separated by commas"));
    };
    let own = annotations.map_or_default(|it| it.name.to_lowercase());
    if all.iter().any(|dependency| dependency.names.contains(&own)) {
        Err(refused(AFTER, text, "a service can't start after itself"))
    } else {
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::Annotations;

    use super::*;
    use crate::options::STACK_LABEL;

    #[test]
    fn reads_names() {
        let many = vec!["a"; NAMES_MAX + 1].join(",");
        for (stack, value, expect) in [
            (None, "db", Ok("db")),
            (None, " DB , cache", Ok("db cache")),
            (Some("app"), "db", Ok("app_db")),
            (Some("app"), "/db", Ok("db")),
            (Some("app"), "other_db", Ok("app_other_db|other_db")),
            (Some("app"), "web", Err("a service can't start after itself")),
            (None, "App_Web", Err("a service can't start after itself")),
            (None, "", Err("expected names of services, separated by commas")),
            (None, "db,", Err("expected names of services, separated by commas")),
            (None, "db cache", Err("expected names of services, separated by commas")),
            (None, many.as_str(), Err("expected at most 64 services")),
        ] {
            let mut labels: Labels = [(AFTER.to_owned(), value.to_owned())].into();
            labels.extend(stack.map(|stack: &str| (STACK_LABEL.to_owned(), stack.to_owned())));
            let annotations =
                Annotations { name: "app_web".into(), labels: labels.clone(), indices: Vec::new() };
            let spec = ServiceSpec { annotations: Some(annotations), ..ServiceSpec::default() };
            let text = |all: Vec<Dependency>| {
                all.iter().map(|it| it.names.join("|")).collect::<Vec<_>>().join(" ")
            };
            let found = read(&spec, &labels).map(text).map_err(|error| error.problem);
            assert_eq!(found, expect.map(str::to_owned).map_err(str::to_owned), "{value}");
        }
    }
}

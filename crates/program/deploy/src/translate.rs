//! Turns a Compose project into a stack. Each key gets its meaning, a warning, or a refusal.

mod conflicts;
mod container;
mod data_jobs;
mod grant;
mod lifecycle;
mod mounts;
mod needs;
mod networks;
mod notes;
mod placement;
mod resources;
mod routes;
mod stored_files;
#[cfg(test)]
mod tests;

use serde_json::Value;

use crate::files::Files;
use crate::project::{self, Mode, Project};
use crate::site::Site;
use crate::stack::{self, Stack};
use notes::{Notes, Refused};

/// The inputs, and the parts of the result that services share.
struct Translation<'a> {
    project: &'a Project,
    files: &'a Files,
    site: Option<&'a Site>,
    stack: Stack,
    notes: Notes,
}

/// A service during its translation.
struct Draft<'a> {
    source: &'a project::Service,
    /// The service's place in the file, for messages.
    path: String,
    mode: Mode,
    is_routed: bool,
    needs: needs::Needs,
    result: stack::Service,
}

/// Without a site, nothing is checked against a swarm.
pub(crate) fn translate(
    project: &Project,
    files: &Files,
    site: Option<&Site>,
) -> Result<Stack, Refused> {
    let stack = Stack { name: project.name.clone(), ..Stack::default() };
    let mut it = Translation { project, files, site, stack, notes: Notes::default() };
    if project.services.is_empty() {
        it.notes
            .refuse("services", "there are none; if they have profiles, choose one with --profile");
    }
    networks::declare(&mut it);
    mounts::declare(&mut it);
    let mut drafts = Vec::new();
    for (key, source) in &project.services {
        let mut draft = Draft {
            source,
            path: format!("services.{key}"),
            mode: lifecycle::mode(project, key),
            needs: needs::Needs::default(),
            is_routed: false,
            result: stack::Service {
                key: key.clone(),
                name: project.scoped(key),
                ..Default::default()
            },
        };
        container::translate(&mut it, &mut draft);
        routes::translate(&mut it, &mut draft);
        resources::translate(&mut it.notes, &mut draft);
        stored_files::translate(&mut it, &mut draft);
        mounts::translate(&mut it, &mut draft);
        networks::translate(&mut it, &mut draft);
        lifecycle::translate(&mut it, &mut draft);
        drafts.push(draft);
    }
    placement::translate(&mut it, &mut drafts);
    conflicts::check(&mut it, &drafts);
    data_jobs::check(&mut it, &drafts);
    grant::check(&mut it, &drafts);
    let services = drafts.into_iter().map(|draft| draft.result).collect();
    Ok(Stack { services, warnings: it.notes.finish()?, ..it.stack })
}

impl Draft<'_> {
    /// The value at a path such as `deploy.mode`, to be set.
    fn at(&mut self, path: &str) -> &mut Value {
        path.split('.').fold(&mut self.result.definition, |value, key| &mut value[key])
    }

    /// Sets a value, unless the file has its own.
    fn default(&mut self, path: &str, value: impl Into<Value>) {
        if self.at(path).is_null() {
            *self.at(path) = value.into();
        }
    }

    /// Sets a label of the service, unless the file has its own.
    fn label(&mut self, name: &str, value: &str) {
        let value = self.source.deploy.labels.get(name).map_or(value, String::as_str);
        self.at("deploy.labels")[name] = value.into();
    }

    fn push(&mut self, path: &str, item: impl Into<Value>) {
        stack::push(self.at(path), item.into());
    }

    /// The place of one of the service's keys in the file.
    fn key(&self, key: &str) -> String {
        format!("{}.{key}", self.path)
    }
}

//! Turns a Compose project into a stack. Each key gets its meaning, a warning, or a refusal.
//!
//! The rules:
//! - No key is dropped unnoticed. A key that the model lacks is refused, unless [`unread_keys`] lists it.
//! - A refusal does not end the translation, so one run names every obstacle.
//! - A default that the translation chooses never replaces a value in the file.
//! - The translation does no I/O. What it knows of the checkout is in [`Files`], and of the swarm in [`TargetSwarm`].
//!
//! Each service is first translated alone, as a [`Draft`]. Its result begins as a copy of the service, so a key that means
//! the same in a stack needs no step here. The steps that compare services follow.

mod anonymous_volumes;
mod backup_targets;
mod cluster_volumes;
mod conflicts;
mod container;
mod folders;
mod grant;
mod hostname;
mod lifecycle;
mod mounts;
mod needs;
mod networks;
mod notes;
mod one_node;
mod placement;
mod replaced_data;
mod resources;
mod routes;
mod security;
mod standby;
mod stored_files;
#[cfg(test)]
mod tests;
mod tmpfs;
mod unknown_labels;
mod unread_keys;

use swarm_client::objects::Service;
use swarm_task_rules::labels::features::volumes::VOLUMES;

use crate::files::{Files, Folder};
use crate::project::{self, Mode, Project};
use crate::stack::{self, Stack};
use crate::survey::{EarlierMount, Findings};
use crate::target_swarm::TargetSwarm;
pub(crate) use container::image_of;
use notes::{Notes, Refused};

/// The inputs, and the parts of the result that services share.
struct Translation<'a> {
    project: &'a Project,
    files: &'a Files,
    /// `None` if the stack is printed and no swarm answers.
    target_swarm: Option<&'a TargetSwarm>,
    folders: Vec<(&'a Folder, folders::Form)>,
    stack: Stack,
    notes: Notes,
}

/// A service during its translation.
struct Draft<'a> {
    source: &'a project::Service,
    /// The service's place in the file, for messages.
    path: String,
    mode: Mode,
    /// Whether the service has a route of the HTTP proxy.
    is_routed: bool,
    needs: needs::Needs,
    result: stack::Service,
}

/// Without a target swarm, only the project itself is checked.
pub(crate) fn translate(
    project: &Project,
    files: &Files,
    target_swarm: Option<&TargetSwarm>,
) -> Result<Stack, Refused> {
    let stack =
        Stack { name: project.name.clone(), volumes: project.volumes.clone(), ..Stack::default() };
    let mut translation = Translation {
        project,
        files,
        target_swarm,
        folders: Vec::new(),
        stack,
        notes: Notes::default(),
    };
    if project.services.is_empty() {
        translation
            .notes
            .refuse("services", "there are none; if they have profiles, choose one with --profile");
    }
    unread_keys::check(project, &mut translation.notes);
    networks::declare(&mut translation);
    folders::declare(&mut translation);
    let mut drafts = Vec::new();
    for (key, source) in &project.services {
        drafts.push(translate_service(&mut translation, key, source));
    }
    one_node::tie(&mut translation, &mut drafts);
    placement::translate(&mut translation, &mut drafts);
    conflicts::check(&mut translation, &drafts);
    backup_targets::check(&mut translation, &drafts);
    standby::check(&mut translation, &drafts);
    grant::check(&mut translation, &drafts);
    let services = drafts.into_iter().map(|draft| draft.result).collect();
    Ok(Stack { services, warnings: translation.notes.finish()?, ..translation.stack })
}

/// The order matters: the steps after `mounts` read what the service needs of its node.
fn translate_service<'a>(
    translation: &mut Translation,
    key: &str,
    source: &'a project::Service,
) -> Draft<'a> {
    let project = translation.project;
    let mut draft = Draft {
        source,
        path: format!("services.{key}"),
        mode: lifecycle::mode(project, key),
        needs: needs::Needs::default(),
        is_routed: false,
        result: stack::Service {
            key: key.to_owned(),
            name: project.service_name(key),
            definition: source.clone(),
            ..Default::default()
        },
    };
    container::translate(translation, &mut draft);
    unknown_labels::check(project, &mut translation.notes, &draft);
    routes::translate(translation, &mut draft);
    resources::translate(&mut translation.notes, &mut draft);
    security::translate(translation, &mut draft);
    one_node::share_namespaces(translation, &mut draft);
    stored_files::translate(translation, &mut draft);
    mounts::translate(translation, &mut draft);
    networks::translate(translation, &mut draft);
    hostname::translate(translation, &mut draft);
    lifecycle::translate(translation, &mut draft);
    draft
}

impl<'a> Translation<'a> {
    /// The swarm's service for this key.
    fn present(&self, key: &str) -> Option<&'a Service> {
        self.target_swarm?.swarm().service(&self.project.service_name(key))
    }

    fn findings(&self, key: &str) -> Option<&'a Findings> {
        self.target_swarm?.findings.get(&self.project.service_name(key))
    }

    /// What the stack's services mount now, or mounted before they were removed.
    fn earlier_mounts(&self) -> Vec<&'a EarlierMount> {
        self.target_swarm
            .into_iter()
            .flat_map(|target_swarm| target_swarm.findings.values())
            .flat_map(|findings| &findings.mounts)
            .collect()
    }

    /// Whether a task of the stack runs with this volume.
    fn runs_on_volume(&self, name: &str) -> bool {
        let tasks =
            self.target_swarm.into_iter().flat_map(|target_swarm| &target_swarm.swarm().0.tasks);
        tasks
            .filter(|task| task.runs())
            .flat_map(|task| &task.spec.container.mounts)
            .any(|mount| mount.source == name)
    }

    /// Whether a build is yet to tell which volumes a service's image declares.
    fn awaits_build(&self, key: &str) -> bool {
        image_of(self.project, key).builder.is_some()
            && self.findings(key).is_none_or(|findings| findings.image.is_none())
    }

    /// Whether the swarm will track the service's volumes. A pending build may still declare one.
    fn may_track_volumes(&self, draft: &Draft) -> bool {
        draft.result.definition.deploy.labels.contains_key(VOLUMES)
            || self.awaits_build(&draft.result.key)
    }

    /// Whether the services of the stack can use the paths of this machine.
    fn is_local(&self) -> bool {
        self.target_swarm
            .is_some_and(|target_swarm| target_swarm.is_local && !target_swarm.is_deployer())
    }
}

impl Draft<'_> {
    /// Sets a label of the service, unless the file has its own.
    fn label(&mut self, name: &str, value: &str) {
        if !self.source.deploy.labels.contains_key(name) {
            self.replace_label(name, value.to_owned());
        }
    }

    fn replace_label(&mut self, name: &str, value: String) {
        self.result.definition.deploy.labels.insert(name.to_owned(), value);
    }

    /// The place of one of the service's keys in the file.
    fn key(&self, key: &str) -> String {
        format!("{}.{key}", self.path)
    }
}

/// The items in their order, each only once.
fn distinct<T: PartialEq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut list = Vec::new();
    items.into_iter().for_each(|item| push_new(&mut list, item));
    list
}

fn push_new<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

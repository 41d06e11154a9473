//! What a service's containers run: the image, the command and the environment.

use swarm_docker_values::reference::Reference;
use swarm_task_rules::labels::features::group;

use super::{Draft, Translation};
use crate::project::{Project, Service, Syntax};
use crate::stack::Lookup;

/// What the templates of a swarm refer to.
const PLACEHOLDERS: [&str; 9] = [
    ".Service.ID",
    ".Service.Name",
    ".Service.Labels",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Platform",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
];

pub(super) fn translate(translation: &mut Translation, draft: &mut Draft) {
    let key = draft.result.key.clone();
    if draft.result.name != translation.project.scoped(&key) {
        draft.label(group::SERVICE, &key);
    }
    image(translation, draft);
    command(translation, draft);
    let definition = &mut draft.result.definition;
    // A variable without a value is one that the user has not set.
    definition.environment.retain(|_, value| value.is_some());
    for value in definition.environment.values_mut().flatten() {
        *value = without_templates(value);
    }
    for limit in definition.ulimits.values_mut() {
        *limit = Syntax::Long(limit.long());
    }
}

/// The image that a service runs.
pub(crate) struct Image<'a> {
    pub(crate) name: String,
    pub(crate) lookup: Lookup,
    /// The key of the service that builds it.
    pub(crate) builder: Option<&'a str>,
}

pub(crate) fn image_of<'a>(project: &'a Project, key: &'a str) -> Image<'a> {
    let source = &project.services[key];
    let named = source.image().to_owned();
    let builder = match source.build {
        Some(_) => Some(key),
        None => builder_of(project, &named),
    };
    // The file's name for a build may stand for another image in a registry, and a deployer may not use it.
    let name =
        builder.map_or(named, |key| format!("{}:latest", project.scoped(key).to_lowercase()));
    let lookup = match source.pull_policy.as_str() {
        _ if builder.is_some() => Lookup::Never,
        "never" | "build" => Lookup::Never,
        "" | "missing" | "if_not_present" => Lookup::Changed,
        _ => Lookup::Always,
    };
    Image { name, lookup, builder }
}

fn image(translation: &mut Translation, draft: &mut Draft) {
    let key = draft.result.key.clone();
    let Image { name, lookup, builder } = image_of(translation.project, &key);
    if let Some(key) = builder {
        translation.stack.builds.insert(key.to_owned(), name.clone());
    }
    draft.result.lookup = lookup;
    if let Err(error) = Reference::parse(&name) {
        translation.notes.refuse(&draft.key("image"), format!("{name:?}: {error}"));
    }
    draft.result.definition.image = Some(name);
}

/// The service whose build has this name under Compose.
fn builder_of<'a>(project: &'a Project, image: &str) -> Option<&'a str> {
    let wanted = normalized(image);
    let mut built = project.services.iter().filter(|(_, service)| service.build.is_some());
    let (key, _) = built.find(|(key, service)| {
        let name = service.image.clone().unwrap_or_else(|| format!("{}-{key}", project.name));
        normalized(&name) == wanted
    })?;
    Some(key)
}

/// The form in which two spellings of an image's name are equal.
fn normalized(image: &str) -> Option<String> {
    Some(Reference::parse(image).ok()?.or_latest().familiar())
}

fn command(translation: &mut Translation, draft: &mut Draft) {
    let Service { entrypoint, command, .. } = draft.source;
    // A service can replace the image's entrypoint, but not clear it.
    let is_cleared = entrypoint.as_ref().is_some_and(|words| words.concat().is_empty());
    if is_cleared && command.iter().all(Vec::is_empty) {
        translation.notes.refuse(&draft.key("entrypoint"), "an empty entrypoint needs a command");
    }
    if is_cleared {
        let definition = &mut draft.result.definition;
        definition.entrypoint = definition.command.take();
    }
}

/// Escapes the braces in a variable, unless it has one of the swarm's placeholders. A swarm takes each variable for a
/// template, whereas Compose passes braces on to the program.
fn without_templates(value: &str) -> String {
    if PLACEHOLDERS.iter().any(|placeholder| value.contains(placeholder)) {
        value.to_owned()
    } else {
        value.replace("{{", r#"{{"{{"}}"#)
    }
}

//! Turns a task's secrets and configs into the files of its container, without I/O.
//!
//! Mirrors SwarmKit's `template/getter.go` and moby's `Container.SecretMounts`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Component, Path, PathBuf};

use swarm_engine::MemoryFile;
use swarm_proto::v1::{Driver, FileTarget, Task, config_reference, secret_reference};
use swarm_task_rules::labels::folders;
use swarm_template::{Context, Error, Sources};

use crate::controller::ControllerError;
use crate::dependencies::{Dependencies, Held};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Secret,
    Config,
}

/// A task's reference to a secret or config that becomes a file.
struct Reference<'a> {
    kind: Kind,
    id: &'a str,
    name: &'a str,
    file: &'a FileTarget,
}

/// A secret or config as the manager sent it.
struct Payload<'a> {
    data: &'a [u8],
    templating: Option<&'a Driver>,
}

/// How an error names a secret or config.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ObjectName {
    kind: Kind,
    name: String,
}

/// Why a secret or config can't become a file.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FileError {
    #[error("invalid target {target:?} of {object}: it must name a file")]
    InvalidTarget { object: ObjectName, target: String },
    #[error("invalid {field} {value:?} of {object}: it must be a numeric ID")]
    InvalidOwner { object: ObjectName, field: &'static str, value: String },
    #[error("{one} and {other} have a conflicting target: '{}'", path.display())]
    Conflict { one: ObjectName, other: ObjectName, path: PathBuf },
    #[error("{0} not found")]
    NotFound(ObjectName),
    #[error("failed to expand templated {object}: {cause}")]
    Expand { object: ObjectName, cause: ExpandError },
}

/// Why the template in a secret or config can't be expanded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ExpandError {
    #[error("unrecognized template type {0:?}")]
    UnknownDriver(String),
    #[error("the template is not UTF-8 text")]
    NotText,
    #[error("line {line}: the template is malformed or expands to too much")]
    MalformedSecret { line: usize },
    #[error(transparent)]
    Template(Error),
}

/// The paths of the task's files in its container.
///
/// # Errors
/// The error for the task's status, if a target or an owner is invalid.
pub(super) fn targets(task: &Task) -> Result<Vec<PathBuf>, FileError> {
    let references = references(task);
    let mut paths = Vec::new();
    let mut taken = BTreeMap::new();
    let conflict = |one: &Reference<'_>, other: &Reference<'_>, path: &Path| FileError::Conflict {
        one: one.object(),
        other: other.object(),
        path: path.to_owned(),
    };
    for reference in &references {
        reference.owner()?;
        let path = reference.path()?;
        if let Some(first) = taken.insert(path.clone(), reference) {
            return Err(conflict(first, reference, &path));
        }
        paths.push(path);
    }
    for (path, reference) in &taken {
        let mut parents = path.ancestors().skip(1);
        if let Some((parent, other)) = parents.find_map(|parent| taken.get_key_value(parent)) {
            return Err(conflict(other, reference, parent));
        }
    }
    Ok(paths)
}

/// The task's files, in the order of [`targets`], with their templates expanded.
pub(super) fn contents(
    task: &Task,
    context: &Context,
    dependencies: &Dependencies,
) -> Result<Vec<MemoryFile>, ControllerError> {
    let references = references(task);
    if references.is_empty() {
        return Ok(Vec::new());
    }
    let held = dependencies.snapshot().ok_or_else(not_sent_yet)?;
    render(task, &references, context, &held)
        .map_err(|error| ControllerError::fatal(error.to_string()))
}

/// The content of the secrets that hold the files of the task's folders, by their targets.
pub(super) fn folder_parts(
    task: &Task,
    dependencies: &Dependencies,
) -> Result<BTreeMap<String, Vec<u8>>, ControllerError> {
    let mut parts = BTreeMap::new();
    for reference in all_references(task).iter().filter(|it| it.is_folder_part(task)) {
        let held = dependencies.snapshot().ok_or_else(not_sent_yet)?;
        let payload = reference.payload(task, &held);
        let payload = payload.map_err(|error| ControllerError::fatal(error.to_string()))?;
        parts.insert(reference.file.name.clone(), payload.data.to_vec());
    }
    Ok(parts)
}

fn not_sent_yet() -> ControllerError {
    ControllerError::temporary("waiting for a manager to send the secrets and configs".into())
}

fn render(
    task: &Task,
    references: &[Reference<'_>],
    context: &Context,
    held: &Held,
) -> Result<Vec<MemoryFile>, FileError> {
    let env = task.container().into_iter().flat_map(|spec| &spec.env);
    // Of two variables with the same name the first one counts, as in SwarmKit.
    let env = env.rev().filter_map(|variable| variable.split_once('=')).collect();
    let mut sources = Sources { env, ..Sources::default() };
    for reference in references {
        let files = match reference.kind {
            Kind::Secret => &mut sources.secrets,
            Kind::Config => &mut sources.configs,
        };
        files.insert(&reference.file.name, reference.payload(task, held)?.data);
    }
    let file = |reference: &Reference<'_>| {
        let data = expand(reference.kind, &reference.payload(task, held)?, context, &sources)
            .map_err(|cause| FileError::Expand { object: reference.object(), cause })?;
        let (uid, gid) = reference.owner()?;
        Ok(MemoryFile { data, uid, gid, mode: reference.file.mode })
    };
    references.iter().map(file).collect()
}

fn expand(
    kind: Kind,
    payload: &Payload<'_>,
    context: &Context,
    sources: &Sources<'_>,
) -> Result<Vec<u8>, ExpandError> {
    let Some(driver) = payload.templating else { return Ok(payload.data.to_vec()) };
    if driver.name != "golang" {
        return Err(ExpandError::UnknownDriver(driver.name.clone()));
    }
    let text = str::from_utf8(payload.data).map_err(|_| ExpandError::NotText)?;
    match context.expand_payload(text, sources) {
        Ok(expanded) => Ok(expanded.into_bytes()),
        // The parser's message quotes the text, and a task's status is logged and stored.
        Err(Error::Parse { line, .. }) if kind == Kind::Secret => {
            Err(ExpandError::MalformedSecret { line })
        }
        Err(error) => Err(ExpandError::Template(error)),
    }
}

/// Those that become files of the container.
fn references(task: &Task) -> Vec<Reference<'_>> {
    all_references(task).into_iter().filter(|it| !it.is_folder_part(task)).collect()
}

/// Secrets first, then configs. Configs for the runtime have no file.
fn all_references(task: &Task) -> Vec<Reference<'_>> {
    let Some(spec) = task.container() else { return Vec::new() };
    let secrets = spec.secrets.iter().filter_map(|secret| {
        let secret_reference::Target::File(file) = secret.target.as_ref()?;
        Some(Reference {
            kind: Kind::Secret,
            id: &secret.secret_id,
            name: &secret.secret_name,
            file,
        })
    });
    let configs = spec.configs.iter().filter_map(|config| {
        let config_reference::Target::File(file) = config.target.as_ref()? else { return None };
        Some(Reference {
            kind: Kind::Config,
            id: &config.config_id,
            name: &config.config_name,
            file,
        })
    });
    secrets.chain(configs).collect()
}

impl Reference<'_> {
    fn is_folder_part(&self, task: &Task) -> bool {
        self.kind == Kind::Secret && folders::is_part(task, &self.file.name)
    }

    fn object(&self) -> ObjectName {
        ObjectName { kind: self.kind, name: self.name.to_owned() }
    }

    /// The absolute target, without `.` and `..`.
    fn path(&self) -> Result<PathBuf, FileError> {
        let target = &self.file.name;
        let mut path = PathBuf::from(match self.kind {
            Kind::Secret => "/run/secrets",
            Kind::Config => "/",
        });
        if Path::new(target).file_name().is_none() || target.contains('\0') {
            return Err(FileError::InvalidTarget { object: self.object(), target: target.clone() });
        }
        for component in Path::new(target).components() {
            match component {
                Component::CurDir => {}
                Component::ParentDir => _ = path.pop(),
                other => path.push(other),
            }
        }
        Ok(path)
    }

    /// The user and the group; root if they are not set.
    fn owner(&self) -> Result<(u32, u32), FileError> {
        let parse = |field: &'static str, text: &str| match text.parse() {
            // To chown(2), the highest number means "unchanged".
            Ok(id) if id < u32::MAX => Ok(id),
            _ if text.is_empty() => Ok(0),
            _ => Err(FileError::InvalidOwner {
                object: self.object(),
                field,
                value: text.to_owned(),
            }),
        };
        Ok((parse("uid", &self.file.uid)?, parse("gid", &self.file.gid)?))
    }

    fn payload<'h>(&self, task: &Task, held: &'h Held) -> Result<Payload<'h>, FileError> {
        let payload = match self.kind {
            Kind::Secret => {
                // The secret driver of a stock manager may issue a value for each task.
                let own = held.secrets.get(&format!("{}.{}", self.id, task.id));
                let secret = own.or_else(|| held.secrets.get(self.id));
                let spec = secret.and_then(|secret| secret.spec.as_ref());
                spec.map(|spec| Payload { data: &spec.data, templating: spec.templating.as_ref() })
            }
            Kind::Config => {
                let spec = held.configs.get(self.id).and_then(|config| config.spec.as_ref());
                spec.map(|spec| Payload { data: &spec.data, templating: spec.templating.as_ref() })
            }
        };
        payload.ok_or_else(|| FileError::NotFound(self.object()))
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Kind::Secret => write!(f, "secret '{}'", self.name),
            Kind::Config => write!(f, "config '{}'", self.name),
        }
    }
}

#[cfg(test)]
mod tests;

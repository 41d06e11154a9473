//! Secrets and configs, and the bound files that become such.

use super::conflicts::check_name;
use super::{Draft, Translation, distinct, push_new};
use crate::files::{CONFIG_BYTES_LIMIT, SECRET_BYTES_LIMIT, SmallFile};
use crate::names;
use crate::project::{self, FileMode, FileReference, Mount};
use crate::stack::{Section, StoredFile};

pub(super) fn translate(translation: &mut Translation, draft: &mut Draft) {
    let project = translation.project;
    let source = draft.source;
    for (section, declared) in
        [(Section::Secrets, &project.secrets), (Section::Configs, &project.configs)]
    {
        for FileReference { source: key, .. } in section.of(source) {
            match declared.get(key) {
                Some(stored) => declare(translation, section, key, stored),
                None => translation
                    .notes
                    .refuse(&draft.key(section.key()), format!("the file doesn't declare {key}")),
            }
        }
    }
    draft.result.definition.secrets = distinct(source.secrets.clone());
    draft.result.definition.configs = distinct(source.configs.clone());
}

/// Gives the service a copy of a file in place of a bind.
pub(super) fn copy(
    translation: &mut Translation,
    draft: &mut Draft,
    mount: &Mount,
    relative: &str,
    file: &SmallFile,
) {
    // Each service has its own copy, so that a change reaches it together with its new image.
    let key =
        names::derived(&translation.project.name, &format!("{}/{relative}", draft.result.key));
    let mut reference = FileReference {
        source: key.clone(),
        target: Some(mount.target.clone()),
        mode: Some(FileMode(file.mode & 0o555)),
        ..FileReference::default()
    };
    // Everybody who may look at the swarm can read a config, so a file that others may not read becomes a secret.
    let section = if file.mode & 0o004 == 0 {
        reference.uid = Some(file.uid.to_string());
        reference.gid = Some(file.gid.to_string());
        push_new(&mut draft.result.definition.secrets, reference);
        Section::Secrets
    } else {
        push_new(&mut draft.result.definition.configs, reference);
        Section::Configs
    };
    let definition =
        project::StoredFile { file: Some(mount.source.clone().into()), ..Default::default() };
    add(translation, section, &key, definition, Some(&file.content));
}

/// Adds a secret or a config of the project to the stack, with its content.
pub(super) fn declare(
    translation: &mut Translation,
    section: Section,
    key: &str,
    stored: &project::StoredFile,
) {
    let path = format!("{}.{key}", section.key());
    let (existing, limit) = match section {
        Section::Secrets => {
            (translation.target_swarm.map(|target_swarm| &target_swarm.secrets), SECRET_BYTES_LIMIT)
        }
        Section::Configs => {
            (translation.target_swarm.map(|target_swarm| &target_swarm.configs), CONFIG_BYTES_LIMIT)
        }
    };
    if stored.external {
        if existing.is_some_and(|all| !all.contains(&stored.name)) {
            translation.notes.refuse(
                &path,
                format!("{} is external, but the swarm doesn't have it", stored.name),
            );
        }
        let definition =
            project::StoredFile { name: stored.name.clone(), external: true, ..Default::default() };
        return add(translation, section, key, definition, None);
    }
    check_name(&mut translation.notes, &path, &stored.name, "_-.");
    let mut definition = project::StoredFile { file: None, ..stored.clone() };
    let files = translation.files;
    let (origin, content) = match (&stored.environment, &stored.file) {
        _ if stored.driver.is_some() => {
            return add(translation, section, key, definition, None);
        }
        (Some(name), _) => {
            (format!("the variable {name}"), files.variables.get(name).map(String::as_bytes))
        }
        (_, Some(file)) => {
            (file.display().to_string(), files.contents.get(file).map(Vec::as_slice))
        }
        _ => (
            "the content in the Compose file".to_owned(),
            stored.content.as_ref().map(String::as_bytes),
        ),
    };
    match content.map_or(0, <[u8]>::len) {
        0 => translation.notes.refuse(&path, format!("{origin} is missing or empty")),
        size if size >= limit => translation
            .notes
            .refuse(&path, format!("{origin} must be smaller than {} KiB", limit >> 10)),
        _ => {}
    }
    definition.file = Some(origin.into());
    add(translation, section, key, definition, content);
}

/// Adds a file to the stack, unless another service has added it already.
pub(super) fn add(
    translation: &mut Translation,
    section: Section,
    key: &str,
    definition: project::StoredFile,
    content: Option<&[u8]>,
) {
    if !translation.stack.files.iter().any(|file| file.section == section && file.key == key) {
        translation.stack.files.push(StoredFile {
            section,
            key: key.to_owned(),
            definition,
            content: content.map(<[u8]>::to_vec),
        });
    }
}

//! Secrets and configs, and a container's references to them.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::{with_stack_label, without_nulls};
use crate::project::{FileMode, FileReference};
use crate::stack::{Section, Service, Stack, StoredFile};

const DEFAULT_MODE: FileMode = FileMode(0o444);
const ROOT: &str = "0";

/// A `SecretSpec` or `ConfigSpec` for each of the stack's own files that its services use.
pub(crate) fn files(stack: &Stack, section: Section) -> Vec<Value> {
    let own =
        stack.files.iter().filter(|file| file.section == section && !file.definition.external);
    own.filter(|file| stack.services.iter().any(|service| uses(service, file)))
        .map(|file| specification(stack, file))
        .collect()
}

pub(super) fn references(stack: &Stack, service: &Service, section: Section) -> Vec<Value> {
    let (id_field, name_field) = match section {
        Section::Secrets => ("SecretID", "SecretName"),
        Section::Configs => ("ConfigID", "ConfigName"),
    };
    let mut references = Vec::new();
    for FileReference { source, target, uid, gid, mode } in section.of(&service.definition) {
        references.push(json!({
            id_field: "",
            name_field: name(stack, section, source),
            "File": {
                "Name": target.as_ref().unwrap_or(source),
                "UID": uid.as_deref().unwrap_or(ROOT),
                "GID": gid.as_deref().unwrap_or(ROOT),
                "Mode": mode.unwrap_or(DEFAULT_MODE),
            },
        }));
    }
    references.sort_by(|one, other| one[name_field].as_str().cmp(&other[name_field].as_str()));
    references
}

fn uses(service: &Service, file: &StoredFile) -> bool {
    file.section.of(&service.definition).iter().any(|reference| reference.source == file.key)
        || (file.section == Section::Secrets && service.site_secrets.contains(&file.key))
}

/// The copy of a bound file has no name of its own.
fn name(stack: &Stack, section: Section, key: &str) -> String {
    let file = stack.files.iter().find(|file| file.section == section && file.key == key);
    let own = file.map(|file| &file.definition.name).filter(|name| !name.is_empty());
    own.cloned().unwrap_or_else(|| format!("{}_{key}", stack.name))
}

fn specification(stack: &Stack, file: &StoredFile) -> Value {
    let keys = &file.definition;
    without_nulls(json!({
        "Name": name(stack, file.section, &file.key),
        "Labels": with_stack_label(stack, &keys.labels),
        "Data": file.content.as_ref().map(|content| BASE64_STANDARD.encode(content)),
        "Driver": keys.driver.as_ref().map(|name| json!({"Name": name, "Options": keys.driver_opts})),
        "Templating": keys.template_driver.as_ref().map(|name| json!({"Name": name})),
    }))
}

//! `security_opt` and `group_add`.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use super::{Draft, Translation, distinct};
use crate::files::Files;
use crate::project::security_option;
use crate::stack::{Confinement, Privileges, SelinuxContext};

pub(super) fn translate(translation: &mut Translation, draft: &mut Draft) {
    let source = draft.source;
    draft.result.definition.group_add = distinct(source.group_add.clone());
    draft.result.definition.security_opt = distinct(source.security_opt.clone());
    for option in &source.security_opt {
        if apply(translation.files, option, &mut draft.result.privileges).is_none() {
            translation.notes.refuse(
                &draft.key("security_opt"),
                format!("a task can't have {option}; it can have no-new-privileges, label, seccomp with a file of JSON or unconfined, and apparmor=unconfined"),
            );
        }
    }
}

/// `None` if the API has no place for the option.
fn apply(files: &Files, option: &str, privileges: &mut Privileges) -> Option<()> {
    let Privileges { no_new_privileges, app_armor, seccomp, selinux } = privileges;
    match security_option(option) {
        ("no-new-privileges", "" | "true") => *no_new_privileges = Some(true),
        ("no-new-privileges", "false") => *no_new_privileges = Some(false),
        ("apparmor", "unconfined") => app_armor.get_or_insert_default().mode = "disabled",
        ("apparmor", "docker-default") => app_armor.get_or_insert_default().mode = "default",
        ("seccomp", "unconfined") => seccomp.get_or_insert_default().mode = "unconfined",
        ("seccomp", "builtin") => seccomp.get_or_insert_default().mode = "default",
        ("seccomp", file) => {
            let profile: Value = serde_json::from_slice(files.seccomp_profiles.get(file)?).ok()?;
            let profile = Some(BASE64_STANDARD.encode(profile.to_string()));
            *seccomp = Some(Confinement { mode: "custom", profile });
        }
        ("label", label) => apply_label(label, selinux.get_or_insert_default())?,
        _ => return None,
    }
    Some(())
}

fn apply_label(label: &str, context: &mut SelinuxContext) -> Option<()> {
    match label.split_once(':') {
        None if label == "disable" => context.disable = Some(true),
        Some(("user", name)) => context.user = Some(name.to_owned()),
        Some(("role", name)) => context.role = Some(name.to_owned()),
        Some(("type", name)) => context.r#type = Some(name.to_owned()),
        Some(("level", name)) => context.level = Some(name.to_owned()),
        _ => return None,
    }
    Some(())
}

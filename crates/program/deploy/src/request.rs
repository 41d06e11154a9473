//! The body of the request for a release, from a translated stack.

use serde_json::{Value, json};

use crate::credentials::Credentials;
use crate::images::Builds;
use crate::specification::{self, InvalidValue};
use crate::stack::{Lookup, Section, Stack};
use crate::warn;

/// Everything but the images, so that an invalid value is found before a long build.
pub(crate) fn without_images(stack: &Stack) -> Result<Value, InvalidValue> {
    let all = Vec::from_iter(&stack.services);
    let mut services = Vec::new();
    for service in &stack.services {
        let after = service.after.iter().map(|key| format!("{}_{key}", stack.name));
        services.push(json!({
            "Spec": specification::service(stack, service)?,
            "After": Vec::from_iter(after),
        }));
    }
    Ok(json!({
        "Services": services,
        "DataGroups": stack.data_groups,
        "Networks": specification::networks(stack, &all)?,
        "Secrets": specification::files(stack, &all, Section::Secrets),
        "Configs": specification::files(stack, &all, Section::Configs),
    }))
}

/// Gives each service its build, or says how its image is looked up.
pub(crate) fn add_images(request: &mut Value, stack: &Stack, builds: &Builds, pulls: bool) {
    let mut credentials = Credentials::load();
    let mut has_warned = false;
    for (index, service) in stack.services.iter().enumerate() {
        let entry = &mut request["Services"][index];
        let image = service.definition["image"].as_str().unwrap_or_default();
        if let Some(build) = builds.of(image) {
            entry["Build"] = build.into();
            if let Some((label, value)) = builds.label(image) {
                entry["Spec"]["Labels"][label] = value.into();
            }
            continue;
        }
        entry["Pull"] = json!(match service.lookup {
            Lookup::Always => "always",
            Lookup::Changed if pulls => "always",
            Lookup::Changed => "missing",
            Lookup::Never => "never",
        });
        match credentials.encoded_for(image) {
            Ok(login) => entry["RegistryAuth"] = login.into(),
            Err(_) if std::mem::replace(&mut has_warned, true) => {}
            Err(error) => warn(&format!("no login is sent for {image}: {error:#}")),
        }
    }
}

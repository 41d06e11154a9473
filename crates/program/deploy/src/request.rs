//! The body of the request for a release, from a translated stack.

use serde_json::{Value, json};
use swarm_task_rules::labels::features::group::IMAGE;

use crate::credentials::Credentials;
use crate::images::Builds;
use crate::names;
use crate::project::Keys;
use crate::specification;
use crate::stack::{Lookup, Section, Stack};
use crate::target_swarm::TargetSwarm;
use crate::warn;

/// Everything but the images, which [`add_images`] chooses.
pub(crate) fn without_images(stack: &Stack) -> Value {
    let names_of = |keys: &[String]| {
        Vec::from_iter(keys.iter().map(|key| names::accepted(&format!("{}_{key}", stack.name))))
    };
    let mut services = Vec::new();
    for service in &stack.services {
        services.push(json!({
            "Spec": specification::service(stack, service),
            "After": names_of(&service.after),
            "AfterStart": names_of(&service.after_start),
        }));
    }
    json!({
        "Services": services,
        "DataGroups": stack.data_groups,
        "Networks": specification::networks(stack),
        "Secrets": specification::files(stack, Section::Secrets),
        "Configs": specification::files(stack, Section::Configs),
    })
}

/// Gives each service its build, or says how its image is looked up.
pub(crate) fn add_images(
    request: &mut Value,
    stack: &Stack,
    target_swarm: &TargetSwarm,
    builds: &Builds,
    pulls: bool,
) {
    let mut credentials = Credentials::load();
    let mut has_warned = false;
    for (index, service) in stack.services.iter().enumerate() {
        let entry = &mut request["Services"][index];
        let image = service.definition.image();
        let (choice, failure) =
            image_choice(image, service.lookup, Some(builds), pulls, &mut credentials);
        choice.into_iter().for_each(|(key, value)| entry[key] = value);
        if let Some(error) = failure.filter(|_| !has_warned) {
            has_warned = true;
            warn(&format!("no login is sent for {image}: {error:#}"));
        }
        let labels = &mut entry["Spec"]["Labels"];
        if let Some((label, value)) = builds.label(image) {
            labels[label] = value.into();
        }
        // A build may be on another manager next time, and a registry limits its requests.
        let facts =
            target_swarm.findings.get(&service.name).and_then(|findings| findings.image.as_ref());
        if let Some(facts) = facts.filter(|facts| !facts.digest.is_empty()) {
            labels[IMAGE] = json!(facts).to_string().into();
        }
    }
}

/// The keys with which a manager chooses an image, and why the user's login is not among them.
pub(crate) fn image_choice(
    image: &str,
    lookup: Lookup,
    builds: Option<&Builds>,
    pulls: bool,
    credentials: &mut Credentials,
) -> (Keys, Option<anyhow::Error>) {
    if let Some(build) = builds.and_then(|builds| builds.of(image)) {
        return (Keys::from_iter([("Build".to_owned(), build.into())]), None);
    }
    let pull = match lookup {
        Lookup::Always => "always",
        Lookup::Changed if pulls => "always",
        Lookup::Changed => "missing",
        Lookup::Never => "never",
    };
    let mut keys = Keys::from_iter([("Pull".to_owned(), pull.into())]);
    let login = credentials.encoded_for(image);
    let failure = login.map(|login| keys.insert("RegistryAuth".to_owned(), login.into())).err();
    (keys, failure)
}

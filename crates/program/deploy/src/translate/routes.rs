//! Checks the labels of the HTTP proxy, and gives the secrets that they name their names in the swarm.
//!
//! A route is refused if the swarm has no proxy, or if another service has that route and it works.

use swarm_task_rules::labels::Labels;
use swarm_task_rules::labels::http::{Http, named_secret};

use super::{Draft, Translation, stored_files};
use crate::stack::Section;

pub(super) fn translate(translation: &mut Translation, draft: &mut Draft) {
    let path = draft.key("labels");
    let labels: Labels = draft.source.deploy.labels.clone().into_iter().collect();
    let http = match Http::read(&labels) {
        Ok(Some(http)) => http,
        Ok(None) => return,
        Err(error) => return translation.notes.refuse(&path, error.to_string()),
    };
    draft.is_routed = true;
    let project = translation.project;
    for (label, value) in &draft.source.deploy.labels {
        let Some(key) = named_secret(label, value) else { continue };
        let Some(secret) = project.secrets.get(key) else { continue };
        draft.replace_label(label, format!("secret:{}", secret.name));
        if draft.result.site_secrets.insert(key.to_owned()) {
            stored_files::declare(translation, Section::Secrets, key, secret);
        }
    }
    let Some(target_swarm) = translation.target_swarm else { return };
    let Some(observed) =
        target_swarm.swarm().0.observations.as_ref().filter(|observed| observed.has_proxy)
    else {
        return translation.notes.refuse(&path, "swarm.http needs the proxy; an admin starts it with \"swarm proxy enable --accept-terms\"");
    };
    let names = Vec::from_iter(http.routes.iter().map(ToString::to_string));
    for route in
        observed.routes.iter().filter(|route| route.error.is_empty() && names.contains(&route.name))
    {
        if route.service_name != draft.result.name {
            translation.notes.refuse(
                &path,
                format!(
                    "the route {} belongs to the service {}; first remove that service, or its label",
                    route.name, route.service_name
                ),
            );
        }
    }
}

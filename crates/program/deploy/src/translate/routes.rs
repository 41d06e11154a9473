//! The labels of the HTTP proxy.

use swarm_task_rules::labels::http::{Http, TLS, Tls};
use swarm_task_rules::labels::{Feature, Labels};

use super::{Draft, Translation, stored_files};
use crate::project::text_of;
use crate::stack::Section;

pub(super) fn translate(it: &mut Translation, draft: &mut Draft) {
    let path = draft.key("labels");
    // Compose's users write `labels`, which a stack gives to the containers. There, a change would replace them.
    let mut labels = Labels::new();
    if let Some(own) = draft.result.definition.get_mut("labels").and_then(|it| it.as_object_mut()) {
        labels.extend(
            own.iter()
                .filter(|(name, _)| Feature::Http.reserves(name))
                .map(|(name, value)| (name.clone(), text_of(value))),
        );
        own.retain(|name, _| !labels.contains_key(name));
    }
    labels.iter().for_each(|(name, value)| draft.label(name, value));
    labels.extend(draft.source.deploy.labels.clone());
    let http = match Http::read(&labels) {
        Ok(Some(http)) => http,
        Ok(None) => return,
        Err(error) => return it.notes.refuse(&path, error.to_string()),
    };
    draft.is_routed = true;
    let project = it.project;
    if let Tls::Secret(key) = &http.tls
        && let Some(secret) = project.secrets.get(key)
    {
        stored_files::declare(it, Section::Secrets, key, secret);
        draft.at("deploy.labels")[TLS] = Tls::Secret(secret.name.clone()).to_string().into();
        draft.result.certificate = Some(key.clone());
    }
    let Some(site) = it.site else { return };
    let Some(observed) = site.swarm().0.observations.as_ref().filter(|it| it.has_proxy) else {
        return it.notes.refuse(&path, "swarm.http needs the proxy; an admin starts it with \"swarm proxy enable --accept-terms\"");
    };
    let names = Vec::from_iter(http.routes.iter().map(ToString::to_string));
    for route in
        observed.routes.iter().filter(|route| route.error.is_empty() && names.contains(&route.name))
    {
        if route.service_name != draft.result.name {
            it.notes.refuse(
                &path,
                format!(
                    "the route {} belongs to the service {}; first remove that service, or its label",
                    route.name, route.service_name
                ),
            );
        }
    }
}

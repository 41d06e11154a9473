//! Filters for `/events`.
//!
//! Mirrors moby's `daemon/events/filter.go`: an event must match one value of each key.

use bollard_stubs::models::EventMessage;
use serde_json::{Value, json};
use swarm_docker_values::reference::Reference;

use crate::Filters;

/// The keys that the endpoint supports.
pub(super) const ACCEPTED: [&str; 15] = [
    "config",
    "container",
    "daemon",
    "event",
    "image",
    "label",
    "network",
    "node",
    "plugin",
    "scope",
    "secret",
    "service",
    "type",
    "volume",
    "health_status",
];

/// Objects that are filtered by a prefix of their ID or name.
const OBJECTS: [&str; 9] =
    ["config", "container", "daemon", "network", "node", "plugin", "secret", "service", "volume"];

/// Actions that are followed by details.
const DETAILED: [&str; 3] = ["health_status", "exec_create", "exec_start"];

pub(super) fn wants(filters: &Filters, event: &EventMessage) -> bool {
    let kind = event.typ.map_or_default(|kind| kind.to_string());
    let scope = event.scope.map_or_default(|scope| scope.to_string());
    filters.allows("type", &kind)
        && filters.allows("scope", &scope)
        && wants_action(filters, event)
        && filters.allows_label_map(event.actor.as_ref().and_then(|a| a.attributes.as_ref()))
        && OBJECTS.iter().all(|key| wants_object(filters, key, event))
        && wants_image(filters, &kind, event)
}

fn wants_action(filters: &Filters, event: &EventMessage) -> bool {
    let action = event.action.as_deref().unwrap_or_default();
    let values = filters.get("event");
    // These events have details after a colon. If a filter contains one of them, all its values match as prefixes.
    let by_prefix = values.iter().any(|value| DETAILED.contains(&value.as_str()));
    values.is_empty()
        || values.iter().any(|value| value == action)
        || by_prefix && has_prefix(action, values)
}

/// Like Docker, checks neither the type of the event's object nor related objects: a container's ID does not match the
/// events of its networks.
fn wants_object(filters: &Filters, key: &str, event: &EventMessage) -> bool {
    let values = filters.get(key);
    let name = attribute(event, "name").unwrap_or_default();
    values.is_empty() || has_prefix(id(event), values) || has_prefix(name, values)
}

fn wants_image(filters: &Filters, kind: &str, event: &EventMessage) -> bool {
    let values = filters.get("image");
    let key = if kind == "image" { "name" } else { "image" };
    let image = attribute(event, key).unwrap_or_default();
    let names = [id(event), image].map(|name| (name, without_tag(name)));
    values.is_empty()
        || values
            .iter()
            .any(|value| names.iter().any(|(name, bare)| value == name || value == bare))
}

fn without_tag(image: &str) -> String {
    Reference::parse(image).map_or_else(|_| image.to_owned(), |name| name.familiar_name())
}

fn has_prefix(text: &str, prefixes: &[String]) -> bool {
    prefixes.iter().any(|prefix| text.starts_with(prefix.as_str()))
}

fn id(event: &EventMessage) -> &str {
    event.actor.as_ref().and_then(|actor| actor.id.as_deref()).unwrap_or_default()
}

fn attribute<'a>(event: &'a EventMessage, key: &str) -> Option<&'a str> {
    event.actor.as_ref()?.attributes.as_ref()?.get(key).map(String::as_str)
}

/// Adds three fields for old clients to events of containers and images.
pub(super) fn with_legacy_fields(event: EventMessage) -> Value {
    let kind = event.typ.map_or_default(|kind| kind.to_string());
    let mut value = serde_json::to_value(&event).unwrap_or_default();
    if let Some(map) = value.as_object_mut()
        && (kind == "container" || kind == "image")
    {
        let id = event.actor.as_ref().and_then(|actor| actor.id.clone()).unwrap_or_default();
        map.insert("status".to_owned(), json!(event.action));
        map.insert("id".to_owned(), json!(id));
        if let Some(image) = attribute(&event, "image") {
            map.insert("from".to_owned(), json!(image));
        }
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_events_as_docker_does() {
        let event = |text: &str| serde_json::from_str::<EventMessage>(text).expect("an event");
        let started = event(
            r#"{"Type":"container","Action":"start","scope":"local","Actor":{"ID":"abc1",
                "Attributes":{"name":"web-1","image":"localhost:5000/app:2","tier":"db"}}}"#,
        );
        let healthy = event(
            r#"{"Type":"container","Action":"health_status: healthy","Actor":{"ID":"abc1"}}"#,
        );
        let connected = event(
            r#"{"Type":"network","Action":"connect","Actor":{"ID":"def",
                "Attributes":{"name":"bridge","container":"abc1"}}}"#,
        );
        for (filters, expect) in [
            ("{}", [true, true, true]),
            (r#"{"container":["web"]}"#, [true, false, false]),
            (r#"{"container":["ab","x"]}"#, [true, true, false]),
            (r#"{"container":["eb-1"]}"#, [false, false, false]),
            (r#"{"network":["bri"]}"#, [false, false, true]),
            (r#"{"event":["star"]}"#, [false, false, false]),
            (r#"{"event":["health_status"]}"#, [false, true, false]),
            (r#"{"event":["health_status: healthy","start"]}"#, [true, true, false]),
            (r#"{"event":["health"]}"#, [false, false, false]),
            (r#"{"image":["localhost:5000/app"]}"#, [true, false, false]),
            (r#"{"image":["localhost:5000/app:2"]}"#, [true, false, false]),
            (r#"{"image":["localhost"]}"#, [false, false, false]),
            (r#"{"label":["tier=db"]}"#, [true, false, false]),
            (r#"{"label":["tier="]}"#, [false, false, false]),
            (r#"{"scope":["local"]}"#, [true, false, false]),
            (r#"{"type":["network","x"]}"#, [false, false, true]),
        ] {
            let read = Filters::parse(filters).expect("filters");
            assert_eq!(
                [&started, &healthy, &connected].map(|e| wants(&read, e)),
                expect,
                "{filters}"
            );
        }
    }
}

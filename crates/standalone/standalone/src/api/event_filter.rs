//! Decides which events a client gets: the filters of `docker events`, and `node`.
//!
//! Mirrors moby's `daemon/events/filter.go`.

use serde_json::Value;
use swarm_docker_values::filter::FilterArgs;
use swarm_docker_values::reference::split_tag;

/// Filters by the subject of an event; each accepts an identifier or a name, or the beginning of one.
const ABOUT: [&str; 8] =
    ["container", "volume", "network", "plugin", "secret", "config", "service", "daemon"];

/// Whether an event, in the form that clients see, passes all filters.
pub(super) fn is_wanted(filters: &FilterArgs, event: &Value) -> bool {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let kind = text(&event["Type"]);
    let action = text(&event["Action"]);
    let actor = text(&event["Actor"]["ID"]);
    let attributes = &event["Actor"]["Attributes"];
    let name = text(&attributes["name"]);
    let is_about = |wanted: &str| actor.starts_with(wanted) || name.starts_with(wanted);
    // `exec_create: ls` and `health_status: healthy` also match without the part after the colon.
    let is_action = |wanted: &str| action == wanted || action.split(':').next() == Some(wanted);
    filters.admits("type", |wanted| kind == wanted)
        && filters.admits("event", is_action)
        && filters.admits("scope", |wanted| event["scope"] == wanted)
        && filters.admits("node", |wanted| {
            event["node"]["Name"] == wanted || event["node"]["Id"] == wanted
        })
        && filters.admits("image", |wanted| is_image(&kind, &actor, attributes, wanted))
        && filters.allows_labels(|name| attributes[name].as_str())
        && ABOUT.iter().all(|about| {
            filters.get(about).is_empty() || (kind == *about && filters.admits(about, is_about))
        })
}

/// Whether an event is about this image, by identifier or by name with or without a tag. For a container, its image
/// counts.
fn is_image(kind: &str, actor: &str, attributes: &Value, wanted: &str) -> bool {
    let name = if kind == "image" { &attributes["name"] } else { &attributes["image"] };
    let name = name.as_str().unwrap_or_default();
    [actor, split_tag(actor).0, name, split_tag(name).0].contains(&wanted)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::accepted;
    use crate::api::query::Query;

    #[test]
    fn filters_choose_events() {
        let start = json!({
            "Type": "container", "Action": "start", "scope": "local", "node": {"Name": "n1"},
            "Actor": {"ID": "0abc", "Attributes": {"name": "web", "image": "busybox:1", "tier": "a"}},
        });
        let check = json!({
            "Type": "container", "Action": "health_status: healthy", "node": {"Name": "n2"},
            "Actor": {"ID": "1", "Attributes": {"name": "db"}},
        });
        let pull = json!({
            "Type": "image", "Action": "pull", "node": {"Name": "n1"},
            "Actor": {"ID": "busybox:1", "Attributes": {"name": "busybox"}},
        });
        for (filters, expect) in [
            ("{}", [true, true, true]),
            (r#"{"type":["container"]}"#, [true, true, false]),
            (r#"{"event":["start","pull"]}"#, [true, false, true]),
            (r#"{"event":["health_status"]}"#, [false, true, false]),
            (r#"{"container":["we"]}"#, [true, false, false]),
            (r#"{"container":["0ab","1"]}"#, [true, true, false]),
            (r#"{"image":["busybox"]}"#, [true, false, true]),
            (r#"{"label":["tier=a"]}"#, [true, false, false]),
            (r#"{"node":["n1"]}"#, [true, false, true]),
            (r#"{"scope":["local"],"node":["n1"]}"#, [true, false, false]),
        ] {
            let filters = Query::read(&format!("filters={filters}"));
            let filters = filters.filters(accepted::EVENTS).expect("filters");
            let wanted = [&start, &check, &pull].map(|event| is_wanted(&filters, event));
            assert_eq!(wanted, expect, "{filters:?}");
        }
    }
}

//! Filters for lists of networks.
//!
//! Mirrors moby's `daemon/network/filter.go`.

use bollard_stubs::models::NetworkInspect;
use swarm_docker_values::expressions::Expressions;

use crate::Filters;
use crate::error::ApiError;

/// Networks that exist on every node and can't be created or removed.
pub(super) const PREDEFINED: [&str; 3] = ["bridge", "host", "none"];
/// The keys that the endpoint supports.
pub(super) const ACCEPTED: [&str; 7] =
    ["dangling", "driver", "id", "label", "name", "scope", "type"];

/// The filters of a list, parsed once.
pub(super) struct Selection<'a> {
    filters: &'a Filters,
    names: Expressions<'a>,
    ids: Expressions<'a>,
    dangling: Option<bool>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(filters: &'a Filters) -> Result<Self, ApiError> {
        let kinds = filters.get("type");
        if let Some(kind) =
            kinds.iter().find(|kind| !["builtin", "custom"].contains(&kind.as_str()))
        {
            return Err(ApiError::invalid(format!(
                "invalid filter 'type={kind}': it must be builtin or custom"
            )));
        }
        Ok(Self {
            filters,
            names: Expressions::new(filters.get("name")),
            ids: Expressions::new(filters.get("id")),
            dangling: dangling(filters.get("dangling"))?,
        })
    }

    pub(super) fn admits(&self, network: &NetworkInspect) -> bool {
        let name = network.name.as_deref().unwrap_or_default();
        let predefined = PREDEFINED.contains(&name);
        let kind = if predefined { "builtin" } else { "custom" };
        let used = predefined || network.containers.as_ref().is_some_and(|all| !all.is_empty());
        self.names.admit(name)
            && self.ids.admit(network.id.as_deref().unwrap_or_default())
            && self.filters.allows("driver", network.driver.as_deref().unwrap_or_default())
            && self.filters.allows("scope", network.scope.as_deref().unwrap_or_default())
            && self.filters.allows("type", kind)
            && self.filters.allows_label_map(network.labels.as_ref())
            && self.dangling.is_none_or(|dangling| dangling != used)
    }
}

fn dangling(values: &[String]) -> Result<Option<bool>, ApiError> {
    match values {
        [] => Ok(None),
        [value] => match value.as_str() {
            "1" | "true" => Ok(Some(true)),
            "0" | "false" => Ok(Some(false)),
            other => Err(ApiError::invalid(format!(
                "invalid filter 'dangling={other}': it must be true or false"
            ))),
        },
        _ => Err(ApiError::invalid("invalid filter 'dangling': it has more than one value")),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn filters_networks_as_docker_does() {
        let network = |id: &str, name: &str, scope: &str| NetworkInspect {
            id: Some(id.to_owned()),
            name: Some(name.to_owned()),
            scope: Some(scope.to_owned()),
            labels: Some(HashMap::from([("tier".to_owned(), "db".to_owned())])),
            ..Default::default()
        };
        let all = [network("ab1", "bridge", "local"), network("cd2", "back-1", "swarm")];
        for (filters, expect) in [
            ("", Ok("bridge back-1")),
            (r#"{"name":["^b[a-z]+-[0-9]$"]}"#, Ok("back-1")),
            (r#"{"name":["b.*e","x"]}"#, Ok("bridge")),
            (r#"{"id":["b1$"]}"#, Ok("bridge")),
            (r#"{"dangling":["true"]}"#, Ok("back-1")),
            (r#"{"dangling":["0"]}"#, Ok("bridge")),
            (r#"{"dangling":["x"]}"#, Err("'dangling=x'")),
            (r#"{"dangling":["0","1"]}"#, Err("'dangling'")),
            (r#"{"type":["custom"]}"#, Ok("back-1")),
            (r#"{"type":["x"]}"#, Err("'type=x'")),
            (r#"{"scope":["swarm"]}"#, Ok("back-1")),
            (r#"{"label":["tier"]}"#, Ok("bridge back-1")),
            (r#"{"label":["tier=db"]}"#, Ok("bridge back-1")),
            (r#"{"label":["tier="]}"#, Ok("")),
        ] {
            let parsed = Filters::parse(filters).expect("filters");
            let names = Selection::new(&parsed).map(|selection| {
                let chosen = all.iter().filter(|network| selection.admits(network));
                chosen.filter_map(|network| network.name.clone()).collect::<Vec<_>>().join(" ")
            });
            match (names, expect) {
                (Ok(names), Ok(expect)) => assert_eq!(names, expect, "{filters}"),
                (Err(error), Err(part)) => assert!(error.message.contains(part), "{error}"),
                (got, expect) => panic!("{filters}: {got:?} instead of {expect:?}"),
            }
        }
    }
}

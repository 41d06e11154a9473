//! The filters that each list accepts: those of Docker's API 1.40, and the original's `node`.

pub(super) const CONTAINERS: &[&str] = &[
    "ancestor",
    "before",
    "exited",
    "expose",
    "health",
    "id",
    "is-task",
    // Only Windows has several kinds, so this is accepted without effect, as by an engine on Linux.
    "isolation",
    "label",
    "name",
    "network",
    "node",
    "publish",
    "since",
    "status",
    "volume",
];
pub(super) const IMAGES: &[&str] = &["before", "dangling", "label", "node", "reference", "since"];
pub(super) const NETWORKS: &[&str] =
    &["dangling", "driver", "id", "label", "name", "node", "scope", "type"];
pub(super) const VOLUMES: &[&str] = &["dangling", "driver", "label", "name", "node"];
pub(super) const EVENTS: &[&str] = &[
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
];

#[cfg(test)]
mod tests {
    use super::super::query::Query;
    use super::*;

    #[test]
    fn each_list_takes_its_own() {
        let read = |name: &str, accepted| {
            let query = Query::read(&format!("filters={{\"{name}\":[\"x\"]}}"));
            query.filters(accepted).map(|_| ()).map_err(|failure| (failure.status, failure.message))
        };
        for (name, expect) in [
            ("label", [true; 5]),
            ("node", [true; 5]),
            ("name", [true, false, true, true, false]),
            ("before", [true, true, false, false, false]),
            ("dangling", [false, true, true, true, false]),
            ("container", [false, false, false, false, true]),
            ("foo", [false; 5]),
            ("Name", [false; 5]),
        ] {
            let lists = [CONTAINERS, IMAGES, NETWORKS, VOLUMES, EVENTS];
            for (accepted, is_taken) in lists.into_iter().zip(expect) {
                let refusal = (http::StatusCode::BAD_REQUEST, format!("invalid filter '{name}'"));
                let expect = if is_taken { Ok(()) } else { Err(refusal) };
                assert_eq!(read(name, accepted), expect, "{name} of {accepted:?}");
            }
        }
    }
}

//! The kind of each route of the API, on which a caller's rights depend. Pure.

use http::Method;

/// What a route shows or does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Lists or inspects objects of the swarm.
    Swarm,
    /// Streams such objects, as lines of JSON.
    SwarmStream,
    /// Streams the events of the node and of the swarm.
    Events,
    /// Lists or inspects objects of one node.
    Node,
    /// Shows nothing confidential.
    Plain,
    /// Shows what containers print. The record of a release and the history have the last lines of failed tasks.
    Logs,
    /// Is for admins, but not worth an entry in the audit log. An image's history and the build cache, for example,
    /// have the values of variables.
    Private,
    /// Changes something, or hands out keys or files.
    Change,
}

impl Kind {
    /// Whether the answer is lines of JSON that may never end.
    pub(super) fn is_stream(self) -> bool {
        matches!(self, Self::SwarmStream | Self::Events)
    }

    /// Whether only a manager has the whole answer.
    pub(super) fn is_of_swarm(self) -> bool {
        matches!(self, Self::Swarm | Self::SwarmStream | Self::Events)
    }
}

/// `{}` stands for one segment of a path, and `*` for one or more.
#[rustfmt::skip]
pub(super) const ROUTES: [(Kind, Method, &[&str]); 12] = [
    (Kind::Swarm, Method::GET, &[
        "/swarm", "/nodes", "/nodes/{}", "/services", "/services/{}", "/tasks", "/tasks/{}", "/networks",
        "/networks/", "/networks/{}", "/secrets", "/secrets/{}", "/configs", "/configs/{}", "/swarm/observations",
    ]),
    (Kind::SwarmStream, Method::GET, &[
        "/swarm/task-changes",
    ]),
    (Kind::Events, Method::GET, &[
        "/events",
    ]),
    (Kind::Node, Method::GET, &[
        "/info", "/containers/json", "/containers/{}/json", "/images/json", "/images/*/json",
        "/volumes", "/volumes/{}", "/plugins", "/plugins/*/json",
    ]),
    (Kind::Plain, Method::GET, &[
        "/_ping", "/version", "/containers/{}/stats",
    ]),
    (Kind::Logs, Method::GET, &[
        "/services/{}/logs", "/tasks/{}/logs", "/containers/{}/logs", "/swarm/releases/{}", "/swarm/releases/{}/{}",
        "/swarm/history",
    ]),
    (Kind::Private, Method::GET, &[
        "/swarm/users", "/swarm/audit", "/system/df", "/containers/{}/top", "/containers/{}/changes", "/exec/{}/json",
        "/images/search", "/images/*/history", "/distribution/*", "/plugins/privileges", "/debug/*",
        "/checkpoints", "/containers/{}/checkpoints", "/containers/{}/checkpoints/{}", "/swarm/alerts",
        "/services/{}/build", "/swarm/builds/{}/inputs", "/swarm/repository", "/swarm/repository/runs/{}", "/swarm/volumes",
    ]),
    (Kind::Private, Method::POST, &[
        "/containers/{}/wait", "/containers/{}/resize", "/exec/{}/resize", "/swarm/networks/check", "/auth",
        "/swarm/releases/{}/survey",
    ]),
    (Kind::Change, Method::GET, &[
        "/swarm/unlockkey", "/containers/{}/archive", "/containers/{}/export", "/containers/{}/attach/ws",
        "/images/get", "/images/*/get",
    ]),
    (Kind::Change, Method::POST, &[
        "/swarm/init", "/swarm/join", "/swarm/leave", "/swarm/update", "/swarm/unlock", "/swarm/backup",
        "/swarm/networks/encrypt",
        "/swarm/restore", "/swarm/users", "/swarm/users/{}/update", "/swarm/users/{}/renew", "/swarm/users/{}/resume",
        "/nodes/{}/update", "/services/create", "/services/{}/update", "/secrets/create",
        "/secrets/{}/update", "/configs/create", "/configs/{}/update", "/networks/create", "/networks/prune",
        "/networks/{}/connect", "/networks/{}/disconnect", "/volumes/create", "/volumes/prune",
        "/containers/create", "/containers/prune", "/containers/{}/start", "/containers/{}/stop",
        "/containers/{}/restart", "/containers/{}/kill", "/containers/{}/rename", "/containers/{}/attach",
        "/containers/{}/pause", "/containers/{}/unpause", "/containers/{}/update", "/containers/{}/exec",
        "/exec/{}/start", "/commit", "/images/create", "/images/load", "/images/prune", "/images/*",
        "/plugins/create", "/plugins/pull", "/plugins/*", "/build", "/build/cancel", "/build/prune", "/grpc",
        "/session", "/swarm/alerts", "/swarm/alerts/{}/test", "/swarm/proxy/enable", "/swarm/proxy/retry",
        "/swarm/proxy/rotate-key",
        "/swarm/releases/{}", "/swarm/releases/{}/rollback", "/swarm/releases/{}/{}/stop",
        "/swarm/repository", "/swarm/repository/resume", "/swarm/repository/runs",
        "/swarm/volumes/use", "/swarm/volumes/remove", "/swarm/volumes/trials", "/swarm/volumes/trials/end",
    ]),
    (Kind::Change, Method::PUT, &[
        "/volumes/{}", "/containers/{}/archive",
    ]),
    (Kind::Change, Method::DELETE, &[
        "/swarm/users/{}", "/nodes/{}", "/services/{}", "/secrets/{}", "/configs/{}", "/networks/{}",
        "/volumes/{}", "/containers/{}", "/images/*", "/plugins/*", "/swarm/alerts/{}",
        "/swarm/repository", "/swarm/repository/runs/{}",
    ]),
];

/// A request that the table lacks counts as a change, so only admins reach a route that nobody has thought about.
pub(super) fn kind(method: &Method, path: &str) -> Kind {
    listed(method, path).unwrap_or(Kind::Change)
}

/// Whether a request changes the swarm, or removes or interferes with something that its tasks may need.
pub(super) fn may_disturb(method: &Method, path: &str) -> bool {
    let segments: Vec<&str> = path.split('/').skip(1).collect();
    match (method.as_str(), &segments[..]) {
        ("GET" | "HEAD", _) => false,
        ("DELETE", _) | (_, [.., "prune"]) => true,
        (_, ["containers", .., verb]) => !["create", "start", "attach"].contains(verb),
        (_, [kind, ..]) => !["images", "exec", "commit", "build", "grpc", "session"].contains(kind),
        (_, []) => false,
    }
}

fn listed(method: &Method, path: &str) -> Option<Kind> {
    // The router serves HEAD with the handler for GET.
    let method = if method == Method::HEAD { &Method::GET } else { method };
    let mut rows = ROUTES.into_iter().filter(|(_, listed, _)| listed == method);
    rows.find(|(.., patterns)| patterns.iter().any(|it| matches(it, path))).map(|(kind, ..)| kind)
}

pub(super) fn matches(pattern: &str, path: &str) -> bool {
    let between = |(start, end)| path.strip_circumfix(start, end).filter(|it| !it.is_empty());
    match pattern.split_once('*') {
        Some(ends) => between(ends).is_some(),
        None => {
            let mut segments = path.split('/');
            let fits =
                |wanted, found: &str| wanted == found || (wanted == "{}" && !found.is_empty());
            pattern.split('/').all(|wanted| segments.next().is_some_and(|it| fits(wanted, it)))
                && segments.next().is_none()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The methods and paths in the files that define the routes, since a router can't list its own.
    fn defined() -> Vec<(Method, String)> {
        let directories = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src")).expect("src");
        let files = directories.flatten().filter(|it| it.file_name() != "access");
        let texts = files.filter_map(|it| fs::read_to_string(it.path().join("routes.rs")).ok());
        let mut routes = Vec::new();
        for text in texts {
            for call in text.split(".route(").skip(1) {
                let Some((path, handlers)) =
                    call.trim().strip_prefix('"').and_then(|it| it.split_once('"'))
                else {
                    continue;
                };
                for name in ["get", "head", "post", "put", "patch", "delete", "any"] {
                    if handlers.contains(&format!("{name}(")) {
                        let method = name.replace("any", "get").to_uppercase();
                        routes.push((method.parse().expect("a method"), path.to_owned()));
                    }
                }
            }
        }
        routes
    }

    /// A route with `{*rest}` needs a rule that begins like it.
    #[test]
    fn every_route_has_a_rule_of_its_own() {
        let routes = defined();
        assert!(routes.len() > 110, "{}", routes.len());
        for (method, path) in routes {
            let method = if method == Method::HEAD { Method::GET } else { method };
            let segments = path.split('/').map(|segment| match segment.get(..2) {
                Some("{*") => "*",
                _ if segment.starts_with('{') => "{}",
                _ => segment,
            });
            let pattern = segments.collect::<Vec<_>>().join("/");
            let is_own =
                |it: &&str| *it == pattern || (pattern.ends_with('*') && it.starts_with(&pattern));
            let row = ROUTES
                .into_iter()
                .find(|(_, listed, all)| *listed == method && all.iter().any(is_own));
            let (expect, ..) = row.unwrap_or_else(|| panic!("{method} {path} has no rule"));
            // No earlier, wider rule may take its place.
            if !pattern.contains('*') {
                assert_eq!(
                    listed(&method, &pattern.replace("{}", "x")),
                    Some(expect),
                    "{method} {path}"
                );
            }
        }
    }

    #[test]
    fn no_spelling_of_a_path_lowers_its_kind() {
        for (method, path, expect) in [
            (Method::GET, "/images/team/app:1/json", Kind::Node),
            (Method::HEAD, "/_ping", Kind::Plain),
            (Method::GET, "/images/json/get", Kind::Change),
            (Method::GET, "/images/app%2Fget", Kind::Change),
            (Method::GET, "/images/app/json/history", Kind::Private),
            (Method::GET, "/containers/json/export", Kind::Change),
            (Method::GET, "/containers/a/json/../export", Kind::Change),
            (Method::GET, "/containers/a/stats/export", Kind::Change),
            (Method::HEAD, "/containers/a/archive", Kind::Change),
            (Method::GET, "/services/a/logs/", Kind::Change),
            (Method::GET, "//services", Kind::Change),
            (Method::POST, "/services", Kind::Change),
            (Method::OPTIONS, "/info", Kind::Change),
        ] {
            assert_eq!(kind(&method, path), expect, "{method} {path}");
        }
    }
}

//! The requests that may go through a tunnel, and the container or exec that one is about.

use axum::extract::Request;
use http::Method;

use crate::error::ApiError;

/// What `docker exec`, `cp`, `stats`, `top`, `logs`, `attach`, `diff` and `export` send. `attach` passes signals on with
/// `kill`. The orchestrator alone starts and removes the containers of tasks.
const REQUESTS: [(Kind, Method, &str); 18] = [
    (Kind::Container, Method::GET, "json"),
    (Kind::Container, Method::GET, "logs"),
    (Kind::Container, Method::GET, "top"),
    (Kind::Container, Method::GET, "stats"),
    (Kind::Container, Method::GET, "changes"),
    (Kind::Container, Method::GET, "export"),
    (Kind::Container, Method::HEAD, "archive"),
    (Kind::Container, Method::GET, "archive"),
    (Kind::Container, Method::PUT, "archive"),
    (Kind::Container, Method::POST, "exec"),
    (Kind::Container, Method::POST, "attach"),
    (Kind::Container, Method::GET, "attach/ws"),
    (Kind::Container, Method::POST, "resize"),
    (Kind::Container, Method::POST, "wait"),
    (Kind::Container, Method::POST, "kill"),
    (Kind::Exec, Method::POST, "start"),
    (Kind::Exec, Method::POST, "resize"),
    (Kind::Exec, Method::GET, "json"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Container,
    Exec,
}

/// The parts of `/containers/{id}/{verb}` or `/exec/{id}/{verb}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) kind: Kind,
    pub(super) id: String,
    pub(super) verb: &'static str,
}

impl Kind {
    fn prefix(self) -> &'static str {
        match self {
            Self::Container => "/containers/",
            Self::Exec => "/exec/",
        }
    }
}

impl Target {
    /// `None` for all other requests. Names of containers need no percent-encoding, so an encoded one counts as other.
    pub(super) fn of(method: &Method, path: &str) -> Option<Self> {
        REQUESTS.into_iter().find_map(|(kind, allowed, verb)| {
            let (id, rest) = path.strip_prefix(kind.prefix())?.split_once('/')?;
            let is_match = allowed == *method && rest == verb && !id.contains('%');
            is_match.then(|| Self { kind, id: id.to_owned(), verb })
        })
    }

    /// Makes the request one about the object with this ID.
    pub(super) fn redirect(&self, request: &mut Request, id: &str) -> Result<(), ApiError> {
        let query = request.uri().query().map_or_default(|query| format!("?{query}"));
        let uri = format!("{}{id}/{}{query}", self.kind.prefix(), self.verb).parse();
        *request.uri_mut() =
            uri.map_err(|_| ApiError::invalid("the request's path is too long"))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_only_the_listed_requests() {
        for (method, path, expect) in [
            (Method::POST, "/containers/web.1/exec", Some("web.1")),
            (Method::GET, "/containers/web.1/attach/ws", Some("web.1")),
            (Method::GET, "/exec/abc/json", Some("abc")),
            (Method::GET, "/containers/json", None),
            (Method::POST, "/containers/create", None),
            (Method::POST, "/containers/web.1/start", None),
            (Method::DELETE, "/containers/web.1/json", None),
            (Method::GET, "/containers/%61/json", None),
            (Method::GET, "/containers/a/../b/json", None),
            (Method::GET, "/images/web.1/json", None),
            (Method::POST, "/build", None),
            (Method::POST, "/grpc", None),
            (Method::POST, "/session", None),
        ] {
            assert_eq!(Target::of(&method, path).map(|it| it.id).as_deref(), expect, "{path}");
        }
    }
}

//! Which program has sent a request.

use http::HeaderMap;
use http::header::USER_AGENT;

/// Whether it is the `docker` command.
pub(crate) fn is_docker(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Docker-Client/"))
}

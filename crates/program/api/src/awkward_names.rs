//! Names that the router would take for a part of a route: the `PARENT/ALIAS` of a link, and such names as `prune`.

use axum::extract::Request;
use axum::http::Method;

/// Encodes a character of such a name, so that it reaches the route for names.
pub(crate) async fn encode(mut request: Request) -> Request {
    let path = request.uri().path();
    if let Some(path) = encoded_link(path).or_else(|| encoded_verb(request.method(), path)) {
        let query = request.uri().query().map_or_default(|query| format!("?{query}"));
        if let Ok(uri) = format!("{path}{query}").parse() {
            *request.uri_mut() = uri;
        }
    }
    request
}

/// The router chooses a route by the path alone, but these words are verbs for one method only.
fn encoded_verb(method: &Method, path: &str) -> Option<String> {
    let (collection, name) = path.strip_prefix('/')?.split_once('/')?;
    let is_name = match name {
        "create" | "prune" | "load" | "pull" => method != Method::POST,
        "json" | "search" | "get" | "privileges" => method == Method::DELETE,
        _ => false,
    };
    is_name.then(|| format!("/{collection}/%{:02X}{}", name.as_bytes()[0], &name[1..]))
}

fn encoded_link(path: &str) -> Option<String> {
    let (parent, rest) = path.strip_prefix("/containers/")?.split_once('/')?;
    let (alias, verb) = rest.split_once('/')?;
    let is_route = rest == "attach/ws" || alias == "checkpoints";
    (!is_route).then(|| format!("/containers/{parent}%2F{alias}/{verb}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_links_change() {
        for (path, expect) in [
            ("/containers/app/db/json", Some("/containers/app%2Fdb/json")),
            ("/containers/app/db/attach/ws", Some("/containers/app%2Fdb/attach/ws")),
            ("/containers/app/attach/ws", None),
            ("/containers/app/checkpoints/one", None),
            ("/containers/app/json", None),
            ("/images/team/app/json", None),
        ] {
            assert_eq!(encoded_link(path).as_deref(), expect, "{path}");
        }
    }
}

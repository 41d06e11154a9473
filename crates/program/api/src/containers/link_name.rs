//! The name `PARENT/ALIAS` that a link gives to a container. Its slash would end the name in a path.

use axum::extract::Request;

/// Encodes the slash, so that the routes find the name in one segment.
pub(crate) async fn encode(mut request: Request) -> Request {
    if let Some(path) = encoded(request.uri().path()) {
        let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
        if let Ok(uri) = format!("{path}{query}").parse() {
            *request.uri_mut() = uri;
        }
    }
    request
}

fn encoded(path: &str) -> Option<String> {
    let (parent, rest) = path.strip_prefix("/containers/")?.split_once('/')?;
    let (alias, verb) = rest.split_once('/')?;
    let is_route = rest == "attach/ws" || alias == "checkpoints";
    (!is_route).then(|| format!("/containers/{parent}%2F{alias}/{verb}"))
}

#[cfg(test)]
mod tests {
    use super::encoded;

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
            assert_eq!(encoded(path).as_deref(), expect, "{path}");
        }
    }
}

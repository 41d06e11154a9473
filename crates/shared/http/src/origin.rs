//! Detects requests that a web page sends, rather than a client.
//!
//! A browser lets any page send some requests to any address, including loopback ones: plain text, forms, or no body at
//! all. The page can't read the response, but the request is enough to stop a container or to pull an image. Browsers
//! say where such a request comes from in a header that no page can forge or omit. Mirrors Go's
//! `http.CrossOriginProtection`.
//!
//! Requests with JSON need no check: a browser first asks the server whether a page of another site may send them, and
//! gets no permission.

use http::header::{CONTENT_TYPE, HOST, ORIGIN, UPGRADE};
use http::{HeaderMap, Method, Request, Uri};

use crate::body::media_type;

/// The header in which browsers say where a request comes from.
const FETCH_SITE: &str = "sec-fetch-site";
/// Content types that a page may send to another site without asking the server first.
const SIMPLE: [&str; 3] =
    ["application/x-www-form-urlencoded", "multipart/form-data", "text/plain"];

/// Marks a request that arrived through a unix socket. Browsers reach those only through a proxy that the user runs,
/// which has replaced the `Host` header that the check needs.
#[derive(Debug, Clone, Copy)]
pub struct Local;

/// A web page of another site tried to change something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a web page of another origin ({0}) may not do this")]
pub struct ForeignOrigin(String);

/// Refuses a request that changes something if a page of another site could have sent it without asking.
///
/// # Errors
/// [`ForeignOrigin`].
pub fn check<B>(request: &Request<B>) -> Result<(), ForeignOrigin> {
    let headers = request.headers();
    if request.extensions().get::<Local>().is_some() {
        return Ok(());
    }
    if changes_something(request.method(), headers) && is_simple(headers) && is_foreign(headers) {
        Err(ForeignOrigin(text(headers, ORIGIN.as_str()).unwrap_or("unknown").to_owned()))
    } else {
        Ok(())
    }
}

/// Removes the headers that [`check`] looks at. Call this before a checked request is forwarded: the next host has
/// another name and would take the page for one of another site.
pub fn forget(headers: &mut HeaderMap) {
    headers.remove(ORIGIN);
    headers.remove(FETCH_SITE);
}

/// Whether the content type is one that a page can send to another site without asking. The endpoint for backups, which
/// only clients send, refuses these types.
pub fn is_form_or_text(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|value| {
        SIMPLE.contains(&media_type(&String::from_utf8_lossy(value.as_bytes())).as_str())
    })
}

/// Whether a request changes something. Safe methods don't, unless they take over the connection (`/attach/ws`).
fn changes_something(method: &Method, headers: &HeaderMap) -> bool {
    !method.is_safe() || headers.contains_key(UPGRADE)
}

fn is_simple(headers: &HeaderMap) -> bool {
    !headers.contains_key(CONTENT_TYPE) || is_form_or_text(headers)
}

fn is_foreign(headers: &HeaderMap) -> bool {
    match text(headers, FETCH_SITE) {
        Some("same-origin" | "none") => return false,
        Some(_) => return true,
        None => {}
    }
    let Some(origin) = headers.get(ORIGIN) else { return false };
    // Pages without an origin, such as files and sandboxed frames, send `null`.
    let origin = origin.to_str().ok().and_then(|origin| origin.parse::<Uri>().ok());
    let origin = origin.as_ref().and_then(Uri::authority).map(|authority| authority.as_str());
    origin.is_none_or(|origin| {
        !text(headers, HOST.as_str()).is_some_and(|host| host.eq_ignore_ascii_case(origin))
    })
}

fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_requests_from_pages_of_other_sites() {
        let origin = ("origin", "http://evil.example");
        let host = ("host", "127.0.0.1:2375");
        let text = ("content-type", "text/plain;charset=UTF-8");
        let form = ("content-type", "multipart/form-data; boundary=x");
        let json = ("content-type", "application/json");
        let websocket = ("upgrade", "websocket");
        for (method, headers, is_accepted) in [
            // Clients send no origin.
            ("POST", &[host][..], true),
            ("POST", &[host, text], true),
            ("POST", &[host, form], true),
            ("DELETE", &[host], true),
            // Pages do.
            ("POST", &[host, origin], false),
            ("POST", &[host, origin, text], false),
            ("POST", &[host, origin, form], false),
            ("POST", &[origin], false),
            ("POST", &[host, ("origin", "null")], false),
            ("POST", &[host, ("origin", "file://")], false),
            ("POST", &[host, ("sec-fetch-site", "cross-site")], false),
            ("POST", &[host, ("sec-fetch-site", "same-site")], false),
            // A browser asks the server before it sends this.
            ("POST", &[host, origin, json], true),
            // Reading is harmless, taking over a connection is not.
            ("GET", &[host, origin], true),
            ("HEAD", &[host, origin], true),
            ("OPTIONS", &[host, origin], true),
            ("GET", &[host, origin, websocket], false),
            ("GET", &[host, websocket], true),
            // Pages of the same site, according to the browser or to the addresses.
            ("POST", &[host, ("origin", "http://127.0.0.1:2375")], true),
            ("POST", &[("host", "Docker.example"), ("origin", "https://docker.example")], true),
            ("POST", &[host, ("origin", "http://127.0.0.1:8080")], false),
            (
                "POST",
                &[host, ("origin", "http://ui.example"), ("sec-fetch-site", "same-origin")],
                true,
            ),
            ("POST", &[host, ("sec-fetch-site", "none")], true),
        ] {
            let mut request = Request::builder().method(method);
            for (name, value) in headers {
                request = request.header(*name, *value);
            }
            let request = request.body(()).expect("a request");
            assert_eq!(check(&request).is_ok(), is_accepted, "{method} {headers:?}");
            let mut local = request.clone();
            local.extensions_mut().insert(Local);
            assert_eq!(check(&local), Ok(()));
            let mut forwarded = request;
            forget(forwarded.headers_mut());
            assert_eq!(check(&forwarded), Ok(()));
        }
    }
}

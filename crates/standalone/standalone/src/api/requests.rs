//! Tests which requests reach engines, and in what form.

use std::sync::Arc;

use axum::body::Body;
use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;

use super::Manager;
use crate::hostile::{engine, honest, manager, wait_for_rows};

/// The paths that an engine was asked for.
type Asked = Arc<Mutex<Vec<String>>>;

async fn with_engine() -> (Manager, Asked) {
    let asked = Asked::default();
    let told = asked.clone();
    let (addr, _) = engine(move |path| {
        told.lock().push(path.to_owned());
        honest("n", path)
    })
    .await;
    let manager = manager(&[&addr]);
    wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"]).await;
    (manager, asked)
}

async fn send(
    manager: &Manager,
    method: &str,
    uri: &str,
    headers: &[(&str, &str)],
    body: &'static str,
) -> (StatusCode, String) {
    let mut request = Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.header("content-length", body.len()).body(Body::from(body));
    let answer = manager.serve(request.expect("a request")).await;
    let status = answer.status();
    let body = answer.into_body().collect().await.expect("a body").to_bytes();
    (status, String::from_utf8_lossy(&body).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_other_sites_do_nothing_unless_they_are_let_in() {
    let (mut manager, asked) = with_engine().await;
    let origin = ("origin", "http://evil.example");
    let websocket = ("upgrade", "websocket");
    let acts = || {
        let asked = asked.lock();
        asked.iter().filter(|path| path.ends_with("/stop") || path.ends_with("/ws")).count()
    };
    for (method, uri, headers) in [
        ("POST", "/containers/on-n/stop", &[origin][..]),
        ("POST", "/containers/on-n/stop", &[origin, ("content-type", "text/plain")]),
        ("GET", "/containers/on-n/attach/ws", &[origin, websocket]),
    ] {
        let (status, said) = send(&manager, method, uri, headers, "").await;
        assert_eq!(status, StatusCode::FORBIDDEN, "{said}");
        assert_eq!(said, "a web page of another origin (http://evil.example) may not do this\n");
        assert_eq!(acts(), 0, "{uri}");
    }
    let text = ("content-type", "text/plain");
    let (status, said) = send(&manager, "POST", "/containers/on-n/stop", &[text], "").await;
    assert!(status.is_success(), "{said}");
    assert_eq!(acts(), 1);
    manager.has_cors = true;
    let (status, said) = send(&manager, "POST", "/containers/on-n/stop", &[origin], "").await;
    assert!(status.is_success(), "{said}");
    assert_eq!(acts(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_are_json_that_is_called_so() {
    let (manager, asked) = with_engine().await;
    for uri in
        ["/containers/create", "/containers/on-n/exec", "/networks/create", "/volumes/create"]
    {
        for (content_type, body, expect) in [
            ("text/plain", "{}", "unsupported Content-Type header (text/plain)"),
            ("application/x-www-form-urlencoded", "{}", "unsupported Content-Type header"),
            ("application/json", "[]", "invalid JSON: invalid type: sequence, expected an object"),
            ("application/json", "{", "invalid JSON: EOF"),
            ("application/json", "\u{feff}{}", "byte order mark"),
        ] {
            let headers = [("content-type", content_type)];
            let (status, said) = send(&manager, "POST", uri, &headers, body).await;
            assert_eq!(status, StatusCode::BAD_REQUEST, "{uri} {body}: {said}");
            assert!(said.contains(expect), "{uri} {body}: {said}");
        }
    }
    for body in ["", "{}", "null"] {
        let json = [("content-type", "application/json")];
        let (status, said) = send(&manager, "POST", "/containers/create", &json, body).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{body}: {said}");
        assert!(said.starts_with("config cannot be empty"), "{body}: {said}");
    }
    let has_made = |path: &String| path.contains("/create") || path.ends_with("/exec");
    assert!(!asked.lock().iter().any(has_made));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_escaped_in_a_path_is_passed_on_escaped() {
    let (manager, asked) = with_engine().await;
    for (uri, expect) in [
        ("/exec/..%252fsecrets%3F/json", Some("/exec/..%252fsecrets%3F/json")),
        ("/exec/a%2Bb%25/json", Some("/exec/a%2Bb%25/json")),
        // Decoded once, as Go's router does before it looks for `..`.
        ("/exec/..%2fsecrets/json", None),
        ("/exec/%2e%2e/json", None),
    ] {
        asked.lock().clear();
        let (status, said) = send(&manager, "GET", uri, &[], "").await;
        let asked = asked.lock().clone();
        let about = asked.iter().find(|path| path.starts_with("/exec") || path.contains("secrets"));
        assert_eq!(about.map(String::as_str), expect, "{uri}: {status} {said}");
        assert_eq!(status == StatusCode::MOVED_PERMANENTLY, expect.is_none(), "{uri}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_engine_gets_the_nearest_version_that_it_serves() {
    let (manager, asked) = with_engine().await;
    for (of_client, of_engine) in [("1.53", "1.52"), ("1.40", "1.40"), ("1.12", "1.24")] {
        send(&manager, "GET", &format!("/v{of_client}/containers/on-n/top"), &[], "").await;
        let path = asked.lock().iter().rfind(|path| path.ends_with("/top")).cloned();
        assert!(path.expect("passed on").starts_with(&format!("/v{of_engine}/")), "{of_client}");
    }
}

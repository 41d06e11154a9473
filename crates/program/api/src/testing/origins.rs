//! Tests that web pages can't change anything through the daemon, while the same requests from clients succeed.

use axum::body::Body;
use http::Request;

use super::Api;

/// Headers that a browser sends for a page of another site.
const PAGE: [(&str, &str); 2] = [("host", "127.0.0.1:2375"), ("origin", "http://evil.example")];
const TEXT: (&str, &str) = ("content-type", "text/plain");

async fn status(api: &Api, uri: &str, headers: &[(&str, &str)], body: &'static str) -> u16 {
    let mut request = Request::post(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    api.send(request.body(Body::from(body)).expect("a request")).await.status().as_u16()
}

#[tokio::test]
async fn refuses_requests_of_web_pages() {
    let with = |more: &[(&'static str, &'static str)]| [&PAGE[..], more].concat();
    for (uri, body) in [
        ("/containers/c1/stop", ""),
        ("/v1.40/containers/c1/kill", ""),
        ("/images/create?fromImage=alpine", ""),
        ("/images/create?fromSrc=-&repo=x", "an archive"),
        ("/images/load", "an archive"),
        ("/build?remote=http://a.test/b", ""),
        ("/grpc", ""),
        ("/session", ""),
        ("/swarm/leave?force=1", ""),
        ("/swarm/restore", "a backup"),
        ("/swarm/init", "{}"),
    ] {
        let api = Api::alone();
        for headers in [with(&[]), with(&[TEXT]), with(&[("sec-fetch-site", "cross-site")])] {
            assert_eq!(status(&api, uri, &headers, body).await, 403, "{uri} {headers:?}");
        }
        assert_eq!(api.engine.last_call(), "", "{uri}");
    }
}

#[tokio::test]
async fn accepts_plain_text_from_clients() {
    let api = Api::alone();
    for (uri, body) in [
        ("/containers/c1/stop", ""),
        ("/images/create?fromImage=alpine", ""),
        ("/images/create?fromSrc=-&repo=x", "an archive"),
    ] {
        let status = status(&api, uri, &[TEXT], body).await;
        assert!((200..300).contains(&status), "{uri}: {status}");
    }
}

#[tokio::test]
async fn refuses_backups_sent_as_text_or_form() {
    let api = Api::alone();
    for (content_type, expect) in [
        ("text/plain", 400),
        ("text/plain;charset=UTF-8", 400),
        ("application/x-www-form-urlencoded", 400),
        ("multipart/form-data; boundary=x", 400),
        ("application/octet-stream", 200),
    ] {
        let status = status(&api, "/swarm/restore", &[("content-type", content_type)], "x").await;
        assert_eq!(status, expect, "{content_type}");
    }
}

#[tokio::test]
async fn accepts_only_valid_websockets_of_the_same_origin() {
    for (origin, version, container, expect) in [
        ("http://127.0.0.1:2375", "13", "c1", 101),
        ("http://evil.example", "13", "c1", 403),
        ("http://127.0.0.1:2375", "8", "c1", 400),
        ("http://127.0.0.1:2375", "13", "nosuch", 404),
    ] {
        let request = Request::get(format!("/containers/{container}/attach/ws"))
            .header("host", "127.0.0.1:2375")
            .header("origin", origin)
            .header("upgrade", "websocket")
            .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==")
            .header("sec-websocket-version", version);
        let response = Api::alone().send(request.body(Body::empty()).expect("a request")).await;
        assert_eq!(response.status(), expect, "{origin} {version} {container}");
    }
}

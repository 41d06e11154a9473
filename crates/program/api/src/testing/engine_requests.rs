//! Tests requests about containers and images.

use axum::body::Body;
use expect_test::expect;
use http::{Method, Request};
use http_body_util::BodyExt;

use super::Api;
use super::requests::check;

#[tokio::test]
async fn serves_containers_and_images() {
    let api = Api::alone();
    check(
        &api,
        Method::POST,
        "/containers/create?name=web",
        r#"{"Image":"alpine","Cmd":"ls"}"#,
        expect![[r#"201 {"Id":"c1","Warnings":[]}"#]],
    )
    .await;
    assert_eq!(api.engine.last_call(), r#"create Some("web") Some(["ls"])"#);
    for (version, wanted) in [("", " for linux/arm64"), ("/v1.40", "")] {
        let path = format!("{version}/containers/create?platform=linux%2Farm64");
        let created = expect![[r#"201 {"Id":"c1","Warnings":[]}"#]];
        check(&api, Method::POST, &path, r#"{"Image":"alpine"}"#, created).await;
        assert_eq!(api.engine.last_call(), format!("create None None{wanted}"));
    }
    let platform = "%7B%22os%22:%22linux%22,%22architecture%22:%22arm64%22%7D";
    let path = format!("/images/alpine/json?platform={platform}");
    check(&api, Method::GET, &path, "", expect![[r#"200 {"Id":"sha256:aa","RepoTags":null,"RepoDigests":null,"Parent":"","Comment":"","DockerVersion":"","Author":"","Config":{},"Architecture":"","Os":"","Size":0,"GraphDriver":null,"RootFS":{},"Metadata":{}}"#]]).await;
    assert_eq!(api.engine.last_call(), "inspect for linux/arm64");
    check(&api, Method::POST, "/containers/c1/start", "", expect!["304 "]).await;
    check(&api, Method::POST, "/containers/c1/stop?t=5", "", expect!["204 "]).await;
    assert_eq!(api.engine.last_call(), "stop None Some(5)");
    check(
        &api,
        Method::POST,
        "/containers/c1/wait",
        "",
        expect![[r#"
            200 {"StatusCode":3}
        "#]],
    )
    .await;
    check(
        &api,
        Method::GET,
        "/containers/c1/logs?stdout=1",
        "",
        expect![[r#"
        200 ........hello
    "#]],
    )
    .await;
    check(
        &api,
        Method::GET,
        "/containers/web/logs?stdout=1",
        "",
        expect![[r#"
        200 hello
    "#]],
    )
    .await;
    check(
        &api,
        Method::GET,
        "/images/library/alpine/json",
        "",
        expect![[r#"200 {"Id":"sha256:aa","RepoTags":null,"RepoDigests":null,"Parent":"","Comment":"","DockerVersion":"","Author":"","Config":{},"Architecture":"","Os":"","Size":0,"GraphDriver":null,"RootFS":{},"Metadata":{}}"#]],
    )
    .await;
    check(
        &api,
        Method::POST,
        "/images/alpine/tag?repo=localhost:5000/a&tag=1",
        "",
        expect!["201 "],
    )
    .await;
    assert_eq!(api.engine.last_call(), "tag alpine localhost:5000/a:1");
    check(
        &api,
        Method::POST,
        "/images/create?fromImage=alpine&tag=3",
        "",
        expect![[r#"
            200 {"status":"Pulled"}
        "#]],
    )
    .await;
    assert_eq!(api.engine.last_call(), r#"pull alpine:3 """#);
    let load = Request::post("/images/load?quiet=0").body(Body::from("x")).expect("request");
    let body = api.send(load).await.into_body().collect().await.expect("body").to_bytes();
    assert_eq!(String::from_utf8_lossy(&body).lines().count(), 2);
    check(&api, Method::GET, "/distribution/alpine/json", "", expect![[r#"200 {"Descriptor":{"digest":"sha256:abababababababababababababababababababababababababababababababab"},"Platforms":[]}"#]]).await;
    check(
        &api,
        Method::GET,
        "/distribution/slow/json",
        "",
        expect![[r#"503 {"message":"the registry of slow does not answer"}"#]],
    )
    .await;
    check(&api, Method::GET, "/events?filters=%7B%22event%22%3A%5B%22start%22%5D%7D", "", expect![[r#"
        200 {"Action":"start","Actor":{"Attributes":{"name":"web"},"ID":"c1"},"Type":"container","id":"c1","scope":"local","status":"start","time":1,"timeNano":1000000000}
    "#]]).await;
}

//! Tests the list of images against what engines report.

use serde_json::{Value, json};

use super::*;
use crate::hostile::{Answer, ask, engine, honest, manager, wait_for_rows};

/// A manager of engines with these images.
async fn with_images(lists: Vec<Value>) -> Manager {
    let mut addrs = Vec::new();
    for (number, images) in lists.iter().cloned().enumerate() {
        let name = format!("node{number}");
        let answer = move |path: &str| {
            if path.starts_with("/images/json") {
                Answer::Json(images.clone())
            } else {
                honest(&name, path)
            }
        };
        addrs.push(engine(answer).await.0);
    }
    let manager = manager(&addrs.iter().map(String::as_str).collect::<Vec<_>>());
    wait_for_rows(&manager, "Status", |rows| rows == vec!["Healthy"; lists.len()]).await;
    manager
}

/// The identifiers in a list, without their algorithm.
async fn listed(manager: &Manager, query: &str) -> Vec<String> {
    let path = format!("/images/json?{query}").replace('"', "%22");
    let images = ask(manager, &path).await;
    let images = images.as_array().cloned().unwrap_or_default();
    let id = |image: &Value| image["Id"].as_str().unwrap_or_default().replace("sha256:", "");
    let mut ids: Vec<String> = images.iter().map(id).collect();
    ids.sort();
    ids
}

#[test]
fn familiar_names_have_no_registry_of_dockers() {
    for (name, expect) in [
        ("alpine:3", "alpine:3"),
        ("docker.io/library/alpine", "alpine"),
        ("docker.io/team/app", "team/app"),
        ("library/own", "library/own"),
        ("localhost:5000/a", "localhost:5000/a"),
    ] {
        assert_eq!(familiar(name), expect);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_clients_ask_for_a_name_by_another_parameter() {
    let images = json!([
        {"Id": "sha256:app", "RepoTags": ["app:1"]},
        {"Id": "sha256:db", "RepoTags": ["db:1"]},
    ]);
    let manager = with_images(vec![images]).await;
    for (query, expect) in [
        ("", &["app", "db"][..]),
        ("filter=app", &["app"]),
        ("filter=app%3A1", &["app"]),
        ("filter=none", &[]),
        ("filter=", &["app", "db"]),
        (r#"filter=app&filters={"reference":["db"]}"#, &["app", "db"]),
    ] {
        assert_eq!(listed(&manager, query).await, expect, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_has_no_name_is_listed_unless_another_image_was_made_of_it() {
    let image = |id: &str, parent: &str, tag: &str| {
        let parent = if parent.is_empty() { String::new() } else { format!("sha256:{parent}") };
        json!({"Id": format!("sha256:{id}"), "ParentId": parent, "RepoTags": [tag]})
    };
    let mut pulled = image("pulled", "", "<none>:<none>");
    pulled["RepoDigests"] = json!(["team/app@sha256:0"]);
    let made = json!([
        image("base", "", "base:1"),
        image("step", "base", "<none>:<none>"),
        image("app", "step", "app:1"),
        image("old", "step", "<none>:<none>"),
        pulled,
    ]);
    // Engines don't know the parents of images that were loaded.
    let loaded = json!([
        image("app", "", "<none>:<none>"),
        image("lone", "", "<none>:<none>"),
        // Not an image.
        0,
        0,
    ]);
    let manager = with_images(vec![made, loaded]).await;
    for (query, expect) in [
        ("", &["app", "base", "lone", "old", "pulled"][..]),
        ("all=1", &["app", "base", "lone", "old", "pulled", "step"]),
        (r#"filters={"dangling":["true"]}"#, &["lone", "old", "pulled"]),
        (r#"all=1&filters={"dangling":["true"]}"#, &["lone", "old", "pulled"]),
        (r#"filters={"dangling":["false"]}"#, &["app", "base", "pulled"]),
        (r#"all=1&filters={"reference":["*"]}"#, &["app", "base"]),
        (r#"filters={"reference":["team/app"]}"#, &["pulled"]),
    ] {
        assert_eq!(listed(&manager, query).await, expect, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_an_image_the_names_are_listed_that_were_asked_for() {
    let one = json!([{"Id": "sha256:x", "RepoTags": ["app:1", "old/app:2"], "RepoDigests": ["app@sha256:0"]}]);
    let other = json!([{"Id": "sha256:x", "RepoTags": ["app:2", "db:1"]}]);
    let manager = with_images(vec![one, other]).await;
    for (query, expect) in [
        ("", json!(["app:1", "app:2", "db:1", "old/app:2"])),
        ("filter=app", json!(["app:1", "app:2"])),
        ("filter=app:1", json!(["app:1"])),
        ("filter=*/app", json!(["old/app:2"])),
    ] {
        let images = ask(&manager, &format!("/images/json?{query}")).await;
        assert_eq!(images[0]["RepoTags"], expect, "{query}");
    }
}

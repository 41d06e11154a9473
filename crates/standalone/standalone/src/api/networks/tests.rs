//! Networks that several engines share, while one of these engines is lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::response::Response;
use http_body_util::BodyExt as _;

use super::*;
use crate::discovery::HostPort;
use crate::hostile::{
    Answer, engine, honest, manager, manager_refreshing, wait_for, wait_for_rows,
};

async fn ask(manager: &Manager, method: Method, path: &str) -> (StatusCode, Value) {
    let request = Request::builder().method(method).uri(path).body(Body::empty());
    let answer: Response = manager.serve(request.expect("a request")).await;
    let status = answer.status();
    let bytes = answer.into_body().collect().await.expect("a body").to_bytes();
    (status, serde_json::from_slice(&bytes).unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_engine_keeps_nobody_from_its_networks() {
    let network = |id: &str, name: &str, scope: &str, from: &str| json!({"Id": format!("{id:0<64}"), "Name": name, "Scope": scope, "From": from});
    let is_lost = Arc::new(AtomicBool::new(false));
    let is_removed = Arc::new(AtomicBool::new(false));
    let mut addrs = Vec::new();
    for (number, name) in ["one", "two", "three"].into_iter().enumerate() {
        let is_lost = is_lost.clone();
        let is_removed = is_removed.clone();
        let answer = move |path: &str| {
            let wide = network("aa", "wide", "global", name);
            let own = network(&format!("b{number}"), "own", "local", name);
            match path {
                _ if name != "three" && is_lost.load(Ordering::Relaxed) => Answer::Hang,
                "/networks" if is_removed.load(Ordering::Relaxed) => Answer::Json(json!([own])),
                "/networks" => Answer::Json(json!([wide, own])),
                // Only the removal comes without a version.
                path if path.starts_with("/networks/aa") => {
                    is_removed.store(true, Ordering::Relaxed);
                    Answer::Json(Value::Null)
                }
                path if path.contains("/networks/aa") => Answer::Json(wide),
                path => honest(name, path),
            }
        };
        addrs.push(engine(answer).await.0);
    }
    let manager = manager(&addrs.iter().map(String::as_str).collect::<Vec<_>>());
    wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"; 3]).await;
    is_lost.store(true, Ordering::Relaxed);

    // First before the manager has noticed the loss, then after.
    for _ in 0..2 {
        let (status, told) = ask(&manager, Method::GET, "/v1.40/networks/wide").await;
        assert_eq!((status, &told["From"]), (StatusCode::OK, &json!("three")));
        wait_for_rows(&manager, "Status", |rows| {
            rows.iter().filter(|status| *status == "Unhealthy").count() == 2
        })
        .await;
    }
    let (status, told) = ask(&manager, Method::GET, "/networks/one/own").await;
    assert_eq!((status, &told["From"]), (StatusCode::OK, &json!("one")), "what is known of it");

    let (status, _) = ask(&manager, Method::DELETE, "/networks/wide").await;
    assert_eq!(status, StatusCode::NO_CONTENT);
    let (_, left) = ask(&manager, Method::GET, "/networks").await;
    let names: Vec<_> = left.as_array().into_iter().flatten().map(|one| &one["Name"]).collect();
    assert!(names.len() == 3 && names.iter().all(|name| *name != "wide"), "{left}");
    // A network that exists only on the lost engine can't be removed.
    let (status, _) = ask(&manager, Method::DELETE, "/networks/one/own").await;
    assert_eq!(status, StatusCode::INTERNAL_SERVER_ERROR);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_that_changes_without_an_event_is_known_at_once() {
    let exists = Arc::new(AtomicBool::new(false));
    let mut entries = Vec::new();
    for name in ["one", "two", "three"] {
        let exists = exists.clone();
        let answer = move |path: &str| {
            let wide = json!({"Id": format!("{:0<64}", "aa"), "Name": "wide", "Scope": "global"});
            match path {
                "/networks" if exists.load(Ordering::Relaxed) => Answer::Json(json!([wide])),
                path => honest(name, path),
            }
        };
        entries.push(HostPort::parse(&engine(answer).await.0).expect("an address"));
    }
    // No periodic refresh makes up for the event.
    let manager = manager_refreshing(Duration::from_secs(3600));
    manager.cluster.set_engines(&entries);
    wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"; 3]).await;
    for (path, should_exist) in [
        ("/networks", true),
        ("/networks", false),
        ("/networks/wide", true),
        ("/networks/wide", false),
    ] {
        exists.store(should_exist, Ordering::Relaxed);
        let expect: &[usize] = if should_exist { &[3] } else { &[] };
        // On a busy machine, a request may give up on the engines.
        wait_for(path, async || {
            ask(&manager, Method::GET, path).await;
            let networks = manager.cluster.networks();
            let engines: Vec<usize> = networks.iter().map(|one| one.engines.len()).collect();
            (engines == expect).then_some(())
        })
        .await;
    }
}

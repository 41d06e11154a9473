//! Tests backups in the API: files are sent unchanged, keys in a header, and bad requests never reach the cluster.

use axum::body::Body;
use http::Request;
use http_body_util::BodyExt as _;

use super::{Api, FakeControl};

/// Sends a request with this key; returns status and body.
async fn send(api: &Api, uri: &str, key: Option<&str>, body: &'static str) -> (u16, String) {
    let mut request = Request::post(uri);
    if let Some(key) = key {
        request = request.header("x-swarm-backup-key", key);
    }
    let response = api.send(request.body(Body::from(body)).expect("a request")).await;
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.expect("a body").to_bytes();
    (status, String::from_utf8_lossy(&body).trim().to_owned())
}

#[tokio::test]
async fn creates_and_restores_backups() {
    let alone = Api::alone();
    let manager = Api::manager(FakeControl::default());
    let restore = "/v1.40/swarm/restore?advertiseAddr=10.0.0.1:99";
    let force = &*format!("{restore}&force=true");
    let unclear = &*format!("{restore}&force=yes");
    for (api, uri, key, body, status, part) in [
        (&manager, "/swarm/backup", None, "", 200, "backup with None"),
        (&manager, "/swarm/backup", Some("aG9yc2U="), "", 200, r#"backup with Some("horse")"#),
        (&manager, "/swarm/backup", Some("%"), "", 400, "the backup's key must be text"),
        (&manager, "/swarm/backup", Some(""), "", 400, "the backup's key must be text"),
        (&manager, "/swarm/backup", Some("/w=="), "", 400, "the backup's key must be text"),
        (&alone, "/swarm/backup", None, "", 503, "This node is not a swarm manager."),
        (&alone, restore, None, "bytes", 200, r#""bytes restored at 10.0.0.1:99""#),
        (&alone, force, None, "bytes", 200, r#""bytes forced at 10.0.0.1:99""#),
        (&alone, unclear, None, "bytes", 400, "invalid value for force: yes"),
        (&alone, restore, Some("%"), "bytes", 400, "the backup's key must be text"),
        (&manager, restore, None, "bytes", 503, "This node is already part of a swarm."),
    ] {
        let (found, text) = send(api, uri, key, body).await;
        assert!(found == status && text.contains(part), "{uri} {key:?}: {found} {text}");
    }
}

#[tokio::test]
async fn forced_new_cluster_refuses_settings() {
    let api = Api::alone();
    for (settings, status) in [
        ("", 200),
        (r#","Spec":{"Orchestration":{"TaskHistoryRetentionLimit":5}}"#, 200),
        (r#","SubnetSize":24,"ListenAddr":"0.0.0.0:2377""#, 200),
        (r#","Spec":{"Orchestration":{"TaskHistoryRetentionLimit":9}}"#, 400),
        (r#","Spec":{"CAConfig":{"NodeCertExpiry":7200000000000}}"#, 400),
        (r#","AutoLockManagers":true"#, 400),
        (r#","DefaultAddrPool":["10.0.0.0/8"]"#, 400),
        (r#","DataPathPort":4790"#, 400),
    ] {
        let body = format!(r#"{{"ForceNewCluster":true{settings}}}"#);
        let (found, text) = api.post("/swarm/init", &body).await;
        assert_eq!(found, status, "{settings}: {text}");
        let init = api.cluster.inits.lock().pop();
        assert_eq!(init.is_some_and(|init| init.force_new_cluster), status == 200);
    }
}

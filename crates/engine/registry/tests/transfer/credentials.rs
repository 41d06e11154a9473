//! Logins with a token service, and who gets to see the credentials.

use std::sync::atomic::{AtomicU32, Ordering};

use swarm_base::ErrorClass;

use super::support::scripted_registry::{Reply, Request, ScriptedRegistry};
use super::*;

/// The header for `user:secret`.
const BASIC: &str = "Basic dXNlcjpzZWNyZXQ=";

fn password(password: &str) -> RegistryAuth {
    RegistryAuth::Basic("user".into(), password.into())
}

/// Refers the client to the token service of the same server.
fn challenge(request: &Request) -> Reply {
    let realm =
        format!("Bearer realm=\"http://{}/token\",service=\"test\"", request.header("host"));
    Reply::new(401).header("WWW-Authenticate", &realm)
}

#[tokio::test]
async fn a_password_is_exchanged_for_an_identity_token() {
    let registry = ScriptedRegistry::start(|request| {
        let sent = request.header("authorization");
        let form = String::from_utf8_lossy(&request.body);
        Some(match request.target.as_str() {
            "/v2/" if sent == "Bearer access" => Reply::new(200),
            "/v2/" => challenge(request),
            target if sent == BASIC && target.contains("offline_token=true") => {
                Reply::new(200).body(r#"{"token":"access","refresh_token":"identity"}"#)
            }
            _ if form.contains("refresh_token=identity&") => {
                Reply::new(200).body(r#"{"access_token":"access"}"#)
            }
            _ => Reply::new(401).body(r#"{"details":"incorrect username or password"}"#),
        })
    });
    let host = Host::new();
    for auth in [password("secret"), RegistryAuth::Identity("identity".into())] {
        let token = host.client.log_in(&registry.address, &auth).await.expect("logged in");
        assert_eq!(token.as_deref(), Some("identity"));
    }
    for auth in [password("wrong"), RegistryAuth::Identity("expired".into())] {
        let error = host.client.log_in(&registry.address, &auth).await.expect_err("refused");
        assert_eq!(error.class(), ErrorClass::Unauthorized);
        assert!(
            error.to_string().ends_with("unauthorized: incorrect username or password"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_token_that_expires_during_a_push_is_renewed() {
    if !require_root() {
        return;
    }
    let current = AtomicU32::new(0);
    let registry = ScriptedRegistry::start(move |request| {
        let token = current.load(Ordering::Relaxed);
        if request.target.starts_with("/token") {
            let is_for_push = request.target.contains("scope=repository%3Aapp%3Apull%2Cpush");
            return is_for_push.then(|| Reply::new(200).body(format!(r#"{{"token":"{token}"}}"#)));
        }
        if request.header("authorization") != format!("Bearer {token}") {
            return Some(challenge(request));
        }
        current.fetch_add((request.method == "PATCH").into(), Ordering::Relaxed);
        None
    });
    let name = format!("{}/app:1", registry.address);
    Host::with(&layers()[..1], &[&name])
        .await
        .push(&name, password("secret"))
        .await
        .expect("pushed");
}

#[tokio::test]
async fn other_servers_get_no_credentials() {
    if !require_root() {
        return;
    }
    // It redirects once more to itself, and then asks for credentials.
    let storage = ScriptedRegistry::start(|request| match request.target.as_str() {
        "/first" => Some(Reply::new(307).header("Location", "/second")),
        "/second" => Some(challenge(request)),
        _ => None,
    });
    let other = format!("http://{}", storage.address);
    let registry = ScriptedRegistry::start(move |request| match request.method.as_str() {
        _ if request.header("authorization") != BASIC => {
            Some(Reply::new(401).header("WWW-Authenticate", "Basic"))
        }
        "GET" | "HEAD" => Some(Reply::new(307).header("Location", &format!("{other}/first"))),
        "POST" => Some(Reply::new(202).header("Location", &format!("{other}/upload"))),
        _ => None,
    });
    let name = format!("{}/app:1", registry.address);
    let host = Host::with(&layers(), &[&name]).await;
    host.push(&name, password("secret")).await.expect("pushed");
    host.pull(&name, password("secret")).await.expect_err("the storage refuses");
    host.client
        .log_in(&registry.address, &password("secret"))
        .await
        .expect_err("the storage refuses");
    assert_eq!(storage.requests("PUT").len(), 3);
    for request in storage.requests("") {
        assert!(
            request.header("authorization").is_empty() && !request.target.contains("token"),
            "{request:?}"
        );
    }
}

#[tokio::test]
async fn a_token_service_that_throttles_or_denies_does_not_ask_for_a_login() {
    for (status, body, expect) in [
        (
            429,
            r#"{"errors":[{"code":"TOOMANYREQUESTS","message":"later"}]}"#,
            "toomanyrequests: later",
        ),
        (429, "", "toomanyrequests: 429 Too Many Requests"),
        (403, "expired", "denied: expired"),
    ] {
        let registry = ScriptedRegistry::start(move |request| {
            let is_for_token = request.target.starts_with("/token");
            Some(if is_for_token { Reply::new(status).body(body) } else { challenge(request) })
        });
        let name = format!("{}/app:1", registry.address);
        let error = Host::new().pull(&name, password("secret")).await.expect_err("refused");
        assert_eq!(error.class(), ErrorClass::System);
        assert!(error.to_string().ends_with(expect), "{error}");
    }
}

#[tokio::test]
async fn a_push_outlasts_a_failure_of_the_token_service() {
    if !require_root() {
        return;
    }
    let failures = parking_lot::Mutex::new(vec![Reply::new(503)]);
    let registry = ScriptedRegistry::start(move |request| {
        if request.target.starts_with("/token") {
            return failures.lock().pop().or(Some(Reply::new(200).body(r#"{"token":"access"}"#)));
        }
        (request.header("authorization") != "Bearer access").then(|| challenge(request))
    });
    let name = format!("{}/app:1", registry.address);
    let lines = Host::with(&layers(), &[&name]).await.push(&name, password("secret")).await;
    assert_eq!(lines.expect("pushed").matches("Pushed\n").count(), 2);
}

//! Serves the static files, and accepts websockets.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::response::{IntoResponse, Response};
use axum::serve::ListenerExt;
use http::header::CONTENT_TYPE;
use http::{Method, StatusCode};
use swarm_http::websocket::Handshake;
use tokio::net::TcpListener;

use crate::{Dashboard, access, session};

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types page",
    ),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

pub(crate) async fn serve(listener: TcpListener, dashboard: Arc<Dashboard>) {
    let listener = listener.tap_io(|stream| _ = stream.set_nodelay(true));
    let handler = async |State(dashboard): State<Arc<Dashboard>>, request: Request| {
        (HEADERS, answer(dashboard, request))
    };
    // It retries after errors, and never returns.
    let _ = axum::serve(listener, handler.with_state(dashboard)).await;
}

fn answer(dashboard: Arc<Dashboard>, request: Request) -> Response {
    if !access::names_loopback(request.headers()) {
        return (StatusCode::FORBIDDEN, "The dashboard answers only to 127.0.0.1 and localhost.\n")
            .into_response();
    }
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        return StatusCode::METHOD_NOT_ALLOWED.into_response();
    }
    let (content_type, file) = match request.uri().path() {
        "/session" => return open_session(dashboard, request),
        "/app.js" => (SCRIPT, include_str!("../assets/app.js")),
        "/patch.js" => (SCRIPT, include_str!("../assets/patch.js")),
        "/terminal.js" => (SCRIPT, include_str!("../assets/terminal.js")),
        "/style.css" => (STYLE, include_str!("../assets/style.css")),
        "/icon.svg" => ("image/svg+xml", include_str!("../assets/icon.svg")),
        _ => ("text/html; charset=utf-8", include_str!("../assets/index.html")),
    };
    ([(CONTENT_TYPE, content_type)], file).into_response()
}

fn open_session(dashboard: Arc<Dashboard>, request: Request) -> Response {
    if !access::is_from_own_page(request.headers()) {
        return (StatusCode::FORBIDDEN, "Only the dashboard's own pages may connect.\n")
            .into_response();
    }
    match Handshake::of(request) {
        Ok(handshake) => handshake.accept(|connection| session::run(dashboard, connection)),
        Err(error) => (StatusCode::BAD_REQUEST, error.to_string()).into_response(),
    }
}

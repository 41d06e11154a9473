//! The server's side of a websocket's handshake (RFC 6455). The caller must check the origin.

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{StatusCode, header};
use hyper::upgrade::{OnUpgrade, Upgraded};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

/// The protocol's constant, with which a server proves that it has understood the handshake.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// A valid request for a websocket.
pub struct Handshake {
    accept: String,
    upgrade: OnUpgrade,
}

/// Why a request is no handshake.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// It does not ask for a websocket.
    #[error("not websocket protocol")]
    Protocol,
    /// It asks for another version.
    #[error("only version 13 of the websocket protocol is supported")]
    Version,
}

impl Handshake {
    /// Checks a request.
    pub fn of(mut request: Request) -> Result<Self, HandshakeError> {
        let value = |name| request.headers().get(name).map_or(&[][..], |value| value.as_bytes());
        let key = value(header::SEC_WEBSOCKET_KEY);
        if key.is_empty() || !value(header::UPGRADE).eq_ignore_ascii_case(b"websocket") {
            return Err(HandshakeError::Protocol);
        }
        if value(header::SEC_WEBSOCKET_VERSION) != b"13" {
            return Err(HandshakeError::Version);
        }
        let proof = digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key, KEY_SUFFIX].concat());
        Ok(Self {
            accept: BASE64_STANDARD.encode(proof),
            upgrade: hyper::upgrade::on(&mut request),
        })
    }

    /// Returns the response. Once that is sent, `serve` gets the connection, unless the client has left.
    pub fn accept<F: Future + Send>(
        self,
        serve: impl FnOnce(Upgraded) -> F + Send + 'static,
    ) -> Response {
        let Self { accept, upgrade } = self;
        tokio::spawn(async move {
            if let Ok(connection) = upgrade.await {
                serve(connection).await;
            }
        });
        let headers = [
            (header::CONNECTION, "Upgrade"),
            (header::UPGRADE, "websocket"),
            (header::SEC_WEBSOCKET_ACCEPT, &accept),
        ];
        (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
    }
}

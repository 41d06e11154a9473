//! Who may use the dashboard: a page from its own address that knows the token.
//!
//! The token is not a cookie, since browsers send cookies to every port of a host, including those of other users.

use http::HeaderMap;
use http::header::{HOST, ORIGIN};
use http::uri::Authority;
use sha2::{Digest, Sha256};

/// The secret in the link. It ends with the process.
pub(crate) struct Token(String);

impl Token {
    pub(crate) fn new() -> Self {
        Self(hex::encode(rand::random::<[u8; 16]>()))
    }

    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }

    /// Compares digests, so that the time says nothing about the token.
    pub(crate) fn matches(&self, offered: &str) -> bool {
        Sha256::digest(&self.0) == Sha256::digest(offered)
    }
}

/// Other names may belong to a site that has pointed its DNS here. The port may be that of an SSH tunnel.
pub(crate) fn names_loopback(headers: &HeaderMap) -> bool {
    let authority = headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    authority.is_some_and(|it| ["127.0.0.1", "localhost", "[::1]"].contains(&it.host()))
}

/// Browsers let any site open a websocket, but say which one does.
pub(crate) fn is_from_own_page(headers: &HeaderMap) -> bool {
    let origin = headers.get(ORIGIN).and_then(|origin| origin.as_bytes().strip_prefix(b"http://"));
    origin.zip(headers.get(HOST)).is_some_and(|(origin, host)| origin == host.as_bytes())
}

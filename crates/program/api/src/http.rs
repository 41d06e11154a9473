//! The HTTP parts that all resources share: bodies, query parameters, versions, and streams of logs.
//!
//! This module knows no resources.

pub(crate) mod body;
pub(crate) mod client;
pub(crate) mod completion;
pub(crate) mod detach_keys;
pub(crate) mod hijack;
pub(crate) mod json;
pub(crate) mod list;
pub(crate) mod logs;
pub(crate) mod params;
pub(crate) mod registry_auth;
pub(crate) mod shape;
pub(crate) mod stream;
pub(crate) mod upload;
pub(crate) mod version;
pub(crate) mod websocket;

//! What both HTTP APIs do with a request before a handler gets it: decide who may send it, limit how much of it is
//! read, and parse it.
//!
//! [`json`] parses bodies as Docker does, within limits. [`body`] receives them, with one limit for each and one for
//! all. [`connection`] makes the kernel detect clients that are gone. [`origin`] refuses requests from web pages of
//! other sites. [`percent`] decodes and encodes parts of paths, and [`url`] hides passwords in URLs. [`BodyDrain`]
//! reads the rest of a body that was refused. [`request_line`] accepts URLs as Go does. [`websocket`] answers
//! handshakes. This crate knows no endpoints.

pub mod body;
mod body_drain;
pub mod connection;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod json;
pub mod origin;
pub mod percent;
pub mod request_line;
pub mod url;
pub mod websocket;

pub use body_drain::BodyDrain;

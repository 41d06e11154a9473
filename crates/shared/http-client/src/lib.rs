//! The steps of an HTTP/1.1 client that chooses its own connections.
//!
//! ```text
//!  dial ──> secure (TLS) ──┬── fetch, fetch_head   one request, and the connection is closed
//!  or any other stream ────┴── open ──> read_body  streams, upgrades and reused connections
//! ```
//!
//! There is no pool, proxy, redirect or retry here, so a caller knows which step failed and whether its request was
//! sent. Limits and the words of errors belong to the callers. Registries need all that is missing, and use reqwest.

mod body;
mod exchange;
mod stream;

pub use body::{ReadError, read_body};
pub use exchange::{FetchError, Sender, fetch, fetch_head, open};
pub use stream::{Stream, dial, secure, within};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

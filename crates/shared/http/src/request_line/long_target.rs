//! Targets of requests that are too long for a [`Uri`]. dockerode repeats the whole body of a request in its query.

use std::sync::Arc;

use http::{Extensions, Request, Uri};

/// How much of a target hyper gets. A [`Uri`] holds 65,534 bytes; the rest is for the last character.
pub(super) const HEAD_BYTES_MAX: usize = 65_530;
/// The limit of Go's server for the whole head of a request.
pub(super) const TARGET_BYTES_MAX: usize = 1 << 20;
/// As many as fit into a [`Uri`]. Once it is parsed, a parameter takes far more memory than its text.
const PARAMETERS_MAX: usize = 32 << 10;
/// What stays in the [`Uri`] of a long query. Handlers need room to put an ID in place of a name.
const SHORTENED_BYTES_MAX: usize = 32 << 10;

/// A request's target is beyond the limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the request's URL is too long: the limits are 1 MiB, 64 KiB for the path, and 32,768 parameters"
)]
pub struct TooLong;

#[derive(Debug, Clone)]
struct LongQuery(Result<Arc<str>, TooLong>);

/// The whole query of a request whose [`Uri`] has only the shorter parameters. `None` if the [`Uri`] is complete.
///
/// # Errors
/// [`TooLong`] if the server must refuse the request.
pub fn long_query(extensions: &Extensions) -> Result<Option<&str>, TooLong> {
    let long = extensions.get::<LongQuery>();
    long.map(|LongQuery(query)| query.as_deref().map_err(|error| *error)).transpose()
}

/// Completes a request with the `tail` of its target, which hyper has not seen.
pub(super) fn complete<B>(request: &mut Request<B>, tail: &[u8]) {
    let query = joined(request.uri(), tail).map(|(uri, query)| {
        *request.uri_mut() = uri;
        query.into()
    });
    request.extensions_mut().insert(LongQuery(query));
}

fn joined(head: &Uri, tail: &[u8]) -> Result<(Uri, String), TooLong> {
    let query = format!("{}{}", head.query().ok_or(TooLong)?, String::from_utf8_lossy(tail));
    if HEAD_BYTES_MAX + tail.len() > TARGET_BYTES_MAX || query.split('&').count() > PARAMETERS_MAX {
        return Err(TooLong);
    }
    let uri = format!("{}?{}", head.path(), shortened(&query)).parse().map_err(|_| TooLong)?;
    Ok((uri, query))
}

/// The query without its longest parameters.
fn shortened(query: &str) -> String {
    let mut parameters: Vec<(usize, &str)> = query.split('&').enumerate().collect();
    parameters.sort_by_key(|(_, text)| text.len());
    let mut bytes = 0;
    parameters.retain(|(_, text)| {
        bytes += text.len() + 1;
        bytes <= SHORTENED_BYTES_MAX
    });
    parameters.sort_unstable();
    parameters.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join("&")
}

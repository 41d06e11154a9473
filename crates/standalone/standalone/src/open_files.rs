//! The limit of open files. The manager keeps several connections to each engine, so a thousand engines exceed the
//! default limit of about a thousand files.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Raises the limit to the maximum that the system allows.
pub(crate) fn raise_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    if let Err(error) = raised {
        // Not fatal: the current limit is enough for a small number of engines.
        tracing::warn!(%error, "failed to raise the limit of open files");
    }
}

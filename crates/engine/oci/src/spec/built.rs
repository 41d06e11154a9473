//! Converts the results of `oci_spec`'s builders.

use oci_spec::OciSpecError;
use swarm_base::error::{Error, Result};

/// Converts a builder's result to the engine's.
pub(super) fn built<T>(result: std::result::Result<T, OciSpecError>) -> Result<T> {
    result.map_err(|error| Error::system("building the runtime specification").with_source(error))
}

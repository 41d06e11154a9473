//! Documents: values that several writers change by compare-and-swap.

use std::collections::BTreeMap;

use crate::{Store, StoreError};

/// A value as it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Document {
    /// The value.
    pub text: String,
    /// Changes with every write of the key.
    pub version: u64,
}

/// Callback that receives the values directly below a path after each change, by the last part of their keys.
pub type TellDocuments<'t> = &'t mut (dyn FnMut(&BTreeMap<String, String>) + Send);

/// A store with documents.
#[swarm_base::boxed]
pub trait DocumentStore: Store {
    /// Reads a key. The result includes every write that ended before the call.
    async fn document(&self, key: &str) -> Result<Option<Document>, StoreError>;

    /// Writes a key if it still has this version, or without a version if it does not exist. Returns whether it did.
    /// A write whose answer was lost may have happened whatever the result, so callers must be able to repeat it.
    async fn swap(&self, key: &str, version: Option<u64>, text: &str) -> Result<bool, StoreError>;

    /// Reports the documents below a path, at once and after each change. Returns the error that ends the watch.
    async fn follow_documents(&self, path: &str, tell: TellDocuments<'_>) -> StoreError;
}

/// The last part of a key that is directly below a path.
pub(crate) fn name_below<'k>(path: &str, key: &'k str) -> Option<&'k str> {
    let name = key.strip_prefix(path)?.strip_prefix('/')?;
    (!name.is_empty() && !name.contains('/')).then_some(name)
}

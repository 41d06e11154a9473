//! Documents in Consul. A document's version is its `ModifyIndex`.

use super::{Consul, Pair, key_path};
use crate::documents::name_below;
use crate::{Document, DocumentStore, StoreError, TellDocuments};

#[swarm_base::boxed]
impl DocumentStore for Consul {
    async fn document(&self, key: &str) -> Result<Option<Document>, StoreError> {
        let pair = self.pair(key).await?;
        Ok(pair.map(|pair| Document { text: pair.text(), version: pair.modify_index }))
    }

    async fn swap(&self, key: &str, version: Option<u64>, text: &str) -> Result<bool, StoreError> {
        let path = format!("{}?cas={}", key_path(key), version.unwrap_or(0));
        self.write(&path, text).await?.accepted()?.json()
    }

    async fn follow_documents(&self, path: &str, tell: TellDocuments<'_>) -> StoreError {
        let query = format!("{}?recurse=&consistent=", key_path(&format!("{path}/")));
        let entry = |pair: &Pair| Some((name_below(path, &pair.key)?.to_owned(), pair.text()));
        self.watch(&query, &mut |pairs, _| tell(&pairs.iter().filter_map(entry).collect())).await
    }
}

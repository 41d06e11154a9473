//! Documents in etcd. A document's version is the revision of its last change.

use super::pb::compare::{CompareTarget, TargetUnion};
use super::pb::{Compare, PutRequest, RequestOp, TxnRequest, request_op};
use super::{Etcd, watch};
use crate::{Document, DocumentStore, StoreError, TellDocuments};

#[swarm_base::boxed]
impl DocumentStore for Etcd {
    async fn document(&self, key: &str) -> Result<Option<Document>, StoreError> {
        let found = self.range(key.as_bytes(), &[]).await?.kvs.into_iter().next();
        Ok(found.map(|kv| Document {
            text: String::from_utf8_lossy(&kv.value).into_owned(),
            version: kv.mod_revision.cast_unsigned(),
        }))
    }

    async fn swap(&self, key: &str, version: Option<u64>, text: &str) -> Result<bool, StoreError> {
        // A key that does not exist has the revision zero.
        let is_unchanged = Compare {
            target: CompareTarget::Mod.into(),
            key: key.into(),
            target_union: Some(TargetUnion::ModRevision(version.unwrap_or(0).cast_signed())),
            ..Compare::default()
        };
        let put = PutRequest { key: key.into(), value: text.into(), lease: 0 };
        let request = TxnRequest {
            compare: vec![is_unchanged],
            success: vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }],
            failure: Vec::new(),
        };
        Ok(self.transact(request).await?.succeeded)
    }

    async fn follow_documents(&self, path: &str, tell: TellDocuments<'_>) -> StoreError {
        self.watch(watch::below(path), path, &mut |seen| tell(&seen.by_name())).await
    }
}

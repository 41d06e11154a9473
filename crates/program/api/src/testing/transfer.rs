//! The fake engine accepts every login, and has no images to send.

use serde_json::{Value, json};

use super::engine::FakeEngine;
use crate::Filters;
use crate::engine_backend::files::ArchiveStream;
use crate::engine_backend::transfer::{CommitContainer, Credentials, ImageTransfer};
use crate::engine_backend::{EngineResult, ProgressStream};
use crate::error::ApiError;

#[swarm_base::boxed]
impl ImageTransfer for FakeEngine {
    async fn commit_container(&self, id: &str, _: CommitContainer) -> EngineResult<String> {
        Err(ApiError::not_found(id))
    }

    async fn save_images(
        &self,
        names: Vec<String>,
        _: Option<String>,
    ) -> EngineResult<ArchiveStream> {
        Err(ApiError::not_found(names.join(" ")))
    }

    async fn push_image(
        &self,
        name: &str,
        _: Option<String>,
        _: &str,
    ) -> EngineResult<ProgressStream> {
        Err(ApiError::not_found(name))
    }

    async fn search_images(&self, _: &str, _: i64, _: Filters, _: &str) -> EngineResult<Value> {
        Ok(json!([]))
    }

    async fn authenticate(&self, _: Credentials) -> EngineResult<Option<String>> {
        Ok(None)
    }
}

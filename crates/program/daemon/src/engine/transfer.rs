//! Implements [`ImageTransfer`] with the embedded engine.

use futures::{StreamExt, TryStreamExt};
use swarm_api::engine_backend::files::ArchiveStream;
use swarm_api::engine_backend::transfer::{CommitContainer, Credentials, ImageTransfer};
use swarm_api::engine_backend::{EngineResult, ProgressStream};
use swarm_api::{ApiError, Filters};
use swarm_builder::apply_changes;
use swarm_engine::CommitOptions;
use swarm_image::Reference;
use swarm_registry::{AuthConfig, PushRequest};

use super::error::refused;
use super::{EmbeddedEngine, credentials, progress};

#[swarm_base::boxed]
impl ImageTransfer for EmbeddedEngine {
    async fn commit_container(&self, id: &str, options: CommitContainer) -> EngineResult<String> {
        let CommitContainer { reference, author, comment, config, changes, pause } = options;
        let name = (!reference.is_empty()).then(|| Reference::parse(&reference));
        let name = name.transpose().map_err(refused)?;
        let options = CommitOptions { name, author, comment, config, pause };
        let image = self.engine.commit(id, options, move |config| apply_changes(config, &changes));
        Ok(image.await.map_err(refused)?.id.to_string())
    }

    async fn save_images(
        &self,
        names: Vec<String>,
        platform: Option<String>,
    ) -> EngineResult<ArchiveStream> {
        let archive = self.engine.images().save(&names, super::platform(platform)?.as_ref());
        Ok(archive.map_err(refused)?.map_err(refused).boxed())
    }

    async fn push_image(
        &self,
        reference: &str,
        platform: Option<String>,
        auth: &str,
    ) -> EngineResult<ProgressStream> {
        let request = PushRequest {
            reference: Reference::parse(reference).map_err(refused)?,
            platform: super::platform(platform)?,
            auth: credentials(auth),
        };
        let registry = self.registry.clone();
        progress::run(
            |progress| async move { registry.push(request, &progress).await.map(|()| None) },
        )
        .await
    }

    async fn search_images(
        &self,
        term: &str,
        limit: i64,
        filters: Filters,
        auth: &str,
    ) -> EngineResult<serde_json::Value> {
        let found = self.registry.search(term, limit, &filters, &credentials(auth)).await;
        Ok(serde_json::json!(found.map_err(refused)?))
    }

    async fn authenticate(&self, credentials: Credentials) -> EngineResult<Option<String>> {
        let Credentials { serveraddress, username, password, auth, registrytoken, identitytoken } =
            credentials;
        let auth = AuthConfig { username, password, auth, registrytoken, identitytoken }.choose();
        let auth = auth.ok_or_else(|| ApiError::invalid("auth is not NAME:PASSWORD in Base64"))?;
        self.registry.log_in(&serveraddress.unwrap_or_default(), &auth).await.map_err(refused)
    }
}

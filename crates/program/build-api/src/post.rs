//! The builder behind the Engine API's routes.
//!
//! `POST /build` has two versions. Version 1 is the classic one, with the context in the body and text as its output.
//! Version 2 is that of the command line 20.10, with a session and BuildKit's progress messages.

mod build;
mod classic;
mod output;

use bollard_stubs::models::EventMessageTypeEnum;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use http::HeaderMap;
use serde_json::Value;
use swarm_api::engine_backend::{BodyReader, EngineResult, ProgressStream};
use swarm_api::{ApiError, BuildBackend, BuildConnection, BuildOptions, PruneBuildCache};
use swarm_base::error::Error;
use swarm_image::Digest;
use tokio::sync::oneshot;

use crate::{BuildKit, cache, grpc, session};

/// Starts the build ID of a request that only brings the context of another one.
const UPLOAD_PREFIX: &str = "upload-request:";

#[swarm_base::boxed]
impl BuildBackend for BuildKit {
    fn prefers_buildkit(&self) -> bool {
        self.0.is_default
    }

    async fn build(&self, options: BuildOptions, body: BodyReader) -> EngineResult<ProgressStream> {
        let Some(id) = options.id.strip_prefix(UPLOAD_PREFIX) else {
            return build::start(self.0.clone(), options, body).await.map_err(refused);
        };
        let (sender, receiver) = oneshot::channel();
        self.0.uploads.leave(id, receiver).map_err(refused)?;
        let _ = sender.send(self.0.builder.receive(body).await);
        Ok(stream::empty().boxed())
    }

    fn cancel(&self, id: &str) {
        if let Ok(build) = self.0.cancellations.get(id) {
            build.cancel();
        }
    }

    fn inputs(&self, image_id: &str) -> Option<Value> {
        serde_json::to_value(self.0.builder.inputs(&Digest::parse(image_id).ok()?)?).ok()
    }

    fn serve_grpc(&self, connection: BuildConnection) -> BoxFuture<'static, ()> {
        grpc::serve(self.0.clone(), connection).boxed()
    }

    fn serve_session(
        &self,
        headers: HeaderMap,
        connection: BuildConnection,
    ) -> BoxFuture<'static, ()> {
        session::serve(self.0.clone(), headers, connection).boxed()
    }

    async fn cache_usage(&self) -> EngineResult<Vec<Value>> {
        Ok(self.0.builder.usage().await.map_err(refused)?.iter().map(cache::describe).collect())
    }

    async fn prune_cache(&self, options: PruneBuildCache) -> EngineResult<(Vec<String>, u64)> {
        let removed = match cache::rule(options).map_err(refused)? {
            Some(rule) => self.0.builder.prune(rule).await.map_err(refused)?,
            None => Vec::new(),
        };
        let bytes = removed.iter().map(|usage| usage.size_bytes).sum();
        self.0.engine.events().publish_pruned(EventMessageTypeEnum::BUILDER, bytes);
        Ok((removed.into_iter().map(|usage| usage.id).collect(), bytes))
    }
}

fn refused(error: Error) -> ApiError {
    ApiError::new(error.class(), error.to_string())
}

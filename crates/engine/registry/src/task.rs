//! Pulls for tasks, with the node's credential helpers.

use std::sync::Arc;
use std::time::Duration;

use swarm_base::error::{Error, Result};
use swarm_image::{Digest, Image, Progress};

use super::failure::Failure;
use super::session::{Session, with_session};
use crate::auth::RegistryAuth;
use crate::client::RegistryClient;
use crate::pull::PullRequest;

/// How long a task that could start waits to learn whether its tag has moved. That takes three requests on up to two
/// connections, about two seconds from the other side of the world.
const CHECK_TIME_MAX: Duration = Duration::from_secs(4);

impl RegistryClient {
    /// Pulls the image of a task.
    #[swarm_base::boxed]
    pub async fn pull_for_task(
        &self,
        request: &PullRequest,
        progress: &Progress,
    ) -> Result<Arc<Image>> {
        self.with_task_credentials(request, |request| self.pull(request, progress)).await
    }

    /// Returns the digest that the tag of a task's image has now, and the request with the credentials that have worked.
    #[swarm_base::boxed]
    pub async fn look_up_for_task(&self, request: &PullRequest) -> Result<(Digest, PullRequest)> {
        self.with_task_credentials(request, |request| self.look_up(request)).await
    }

    /// Like [`look_up_for_task`](Self::look_up_for_task), for a node that has an image under the name, and so must not
    /// wait long. It asks nothing for a digest, or for an image that was only built or loaded here.
    #[swarm_base::boxed]
    pub async fn check_for_task(
        &self,
        request: &PullRequest,
    ) -> Result<Option<(Digest, PullRequest)>> {
        if request.reference.digest().is_some()
            || self.images.registry_digests(&request.reference).is_empty()
        {
            return Ok(None);
        }
        let Ok(checked) =
            tokio::time::timeout(CHECK_TIME_MAX, self.look_up_for_task(request)).await
        else {
            let seconds = CHECK_TIME_MAX.as_secs();
            return Err(Error::system(format!("the registry did not answer in {seconds} seconds")));
        };
        checked.map(Some)
    }

    async fn look_up(&self, request: PullRequest) -> Result<(Digest, PullRequest)> {
        let config = self.config();
        let digest = with_session(&config, &request.reference, &request.auth, digest).await?;
        Ok((digest, request))
    }

    /// Runs `work`. If the task has no credentials, or it fails with them, it gets those of the registry's helper.
    async fn with_task_credentials<T, F: Future<Output = Result<T>>>(
        &self,
        request: &PullRequest,
        work: impl Fn(PullRequest) -> F,
    ) -> Result<T> {
        let config = self.config();
        let domain = request.reference.domain();
        let Some(helper) = config.helpers.iter().rfind(|helper| helper.domain == domain) else {
            return work(request.clone()).await;
        };
        let mut own_failure = None;
        if request.auth != RegistryAuth::Anonymous {
            match work(request.clone()).await {
                Ok(done) => return Ok(done),
                Err(failure) => own_failure = Some(failure),
            }
        }
        let helper_failure = match helper.credentials().await {
            Ok(auth) => return work(PullRequest { auth, ..request.clone() }).await,
            Err(failure) => failure,
        };
        tracing::warn!(registry = domain, error = %helper_failure, "a credential helper failed");
        // The image may be public.
        let outcome = match own_failure {
            None => work(request.clone()).await,
            Some(failure) => Err(failure),
        };
        outcome
            .map_err(|failure| Error::new(failure.class(), format!("{failure}; {helper_failure}")))
    }
}

async fn digest(session: Session) -> std::result::Result<Digest, Failure> {
    match session.digest().await? {
        Some(digest) => Ok(digest),
        None => Ok(session.manifest(None).await?.digest),
    }
}

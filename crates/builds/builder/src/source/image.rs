//! Base images: those of the engine, or else pulled ones.

use std::sync::Arc;

use swarm_base::error::Result;
use swarm_image::{BaseImage, Image, Message, Platform, Progress, Reference};
use swarm_registry::PullRequest;
use tokio::sync::mpsc;

use crate::Reporter;
use crate::failure::prefixed;
use crate::job::Job;

impl Job {
    /// Without a platform in the request or the Dockerfile, a local image for any platform will do.
    pub(super) async fn image(&self, name: &str, platform: Option<&str>) -> Result<BaseImage> {
        let platform = platform.or(self.request.platform.as_deref());
        let platform = platform.map(Platform::parse).transpose()?;
        let images = self.engine.images();
        let local = images.find(name, platform.as_ref()).ok();
        let is_id =
            |image: &Arc<Image>| image.id.hex().starts_with(name.trim_start_matches("sha256:"));
        let reference = Reference::parse(name).map(Reference::or_latest);
        let shown = reference.as_ref().map_or_else(|_| name.to_owned(), Reference::to_string);
        let get = |reporter| async move {
            let image = match local.filter(|image| !self.request.pull || is_id(image)) {
                Some(image) => image,
                None => self.pull(reference?, platform, &reporter).await?,
            };
            BaseImage::hold(images, &image.id)
        };
        let image = self.progress.task(format!("[internal] load metadata for {shown}"), get).await;
        image.map_err(prefixed(format!("{name}: failed to resolve source metadata for {shown}")))
    }

    async fn pull(
        &self,
        reference: Reference,
        platform: Option<Platform>,
        reporter: &Reporter,
    ) -> Result<Arc<Image>> {
        let auth = self.client.credentials(reference.domain()).await?;
        let (progress, messages) = Progress::channel();
        let request = PullRequest { reference, platform, auth };
        with_downloads(self.registry.pull(request, &progress), messages, reporter).await
    }
}

/// Waits for a pull, and reports its messages meanwhile.
pub(crate) async fn with_downloads<T>(
    pull: impl Future<Output = T>,
    mut messages: mpsc::Receiver<Message>,
    reporter: &Reporter,
) -> T {
    let mut pull = std::pin::pin!(pull);
    loop {
        tokio::select! {
            biased;
            Some(message) = messages.recv() => report(message, reporter).await,
            pulled = &mut pull => return pulled,
        }
    }
}

/// Shows the download of each layer.
async fn report(message: Message, reporter: &Reporter) {
    let (Some(layer), Some(status)) = (message.id, message.status) else { return };
    let name = format!("downloading {layer}");
    let detail = message.progress_detail.unwrap_or_default();
    let bytes = |count: Option<i64>| count.and_then(|count| count.try_into().ok()).unwrap_or(0);
    match status.as_str() {
        "Downloading" => reporter.advance(&name, bytes(detail.current), bytes(detail.total)),
        "Download complete" => reporter.complete(&name, 0).await,
        _ => {}
    }
}

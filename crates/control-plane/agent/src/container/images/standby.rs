//! Gets the images that go with a standby, while its data is copied.

use swarm_proto::copies::ErrandReport;
use swarm_proto::v1::ImageRequest;

use super::choice::runs_here;
use super::{Purpose, TaskImages};
use crate::controller::ControllerError;
use crate::remarks::Remarks;

impl TaskImages {
    /// Runs an errand, and fetches its images meanwhile. A missing image fails it only after it has done its own work.
    pub(crate) async fn fetch_during(
        self,
        images: Vec<ImageRequest>,
        errand: impl Future<Output = ErrandReport>,
    ) -> ErrandReport {
        let fetches = futures::future::join_all(images.iter().map(|it| self.fetch_if_missing(it)));
        let (mut report, fetched) = tokio::join!(errand, fetches);
        if let Some(error) = fetched.into_iter().find_map(Result::err)
            && report.error.is_empty()
        {
            report.error = format!("the standby's node can't get an image: {error}");
        }
        report
    }

    /// An image that the node has costs no request, since this happens in every pass.
    async fn fetch_if_missing(&self, request: &ImageRequest) -> Result<(), ControllerError> {
        let (name, purpose) = match request.local_image.as_ref().filter(|it| runs_here(it)) {
            Some(local) => (&local.id, Purpose::SpareId(local.id.clone())),
            None => (&request.reference, Purpose::StandbyReference(request.reference.clone())),
        };
        if self.store.resolve(name).is_err() {
            self.fetch(purpose, request, &Remarks::default()).await?;
        }
        Ok(())
    }
}

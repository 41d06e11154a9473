//! Gathers what the placement of a release's data depends on, and gives the services their nodes.

use std::time::Duration;

use swarm_orchestrator::release::placement::{self, Decision, Facts};
use swarm_proto::releases::{DataPlacement, Submission};
use tonic::Status;

use super::super::Control;

/// Nodes answer at once, so this limits only the wait for a busy or distant one.
const REPORTS_DELAY_MAX: Duration = Duration::from_secs(5);

/// Changes the services of the submission, and adds to its warnings.
pub(super) async fn place(
    control: &Control,
    submission: &mut Submission,
) -> Result<Vec<DataPlacement>, Status> {
    let Some(needs) = submission.data.take().filter(|it| !it.groups.is_empty()) else {
        return Ok(Vec::new());
    };
    let release = submission.release.get_or_insert_default();
    let gather = || Facts::gather(&control.store.view(), control, &release.stack, &needs);
    let mut facts = gather();
    if let Some(measurements) = &control.measurements
        && placement::needs_reports(&facts)
    {
        measurements.dispatcher.refresh_reports(REPORTS_DELAY_MAX).await?;
        facts = gather();
    }
    let decision = placement::decide(&facts).map_err(|it| Status::failed_precondition(it.0))?;
    for service in &mut submission.services {
        decision.apply(service).map_err(|it| Status::permission_denied(it.0))?;
    }
    let Decision { placements, warnings } = decision;
    release.warnings.extend(warnings);
    Ok(placements)
}

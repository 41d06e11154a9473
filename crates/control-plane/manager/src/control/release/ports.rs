//! Asks the nodes whether their programs have the ports that a release would take.

use std::time::Duration;

use swarm_orchestrator::release::taken_ports::{claims, judge};
use swarm_proto::releases::Submission;
use tonic::Status;

use super::super::Control;

/// Nodes answer at once, so this limits only the wait for a busy or distant one.
const ANSWER_DELAY_MAX: Duration = Duration::from_secs(5);
/// A daemon holds the port of a removed service for another moment, so a refusal needs a second answer after this pause.
const PAUSE: Duration = Duration::from_secs(1);

/// Adds to the warnings of the submission. Its services must have their pins.
pub(super) async fn check(control: &Control, submission: &mut Submission) -> Result<(), Status> {
    let Some(measurements) = &control.measurements else { return Ok(()) };
    let changed = submission.services.iter().filter(|it| !it.is_left_alone);
    let claims = claims(&control.store.view(), changed.filter_map(|it| it.spec.as_ref()));
    if claims.is_empty() {
        return Ok(());
    }
    let mut is_first = true;
    let warnings = loop {
        let ports = claims.iter().map(|claim| claim.port.clone()).collect();
        let answers = measurements.dispatcher.find_taken_ports(ports, ANSWER_DELAY_MAX).await?;
        match judge(&control.store.view(), &claims, &answers) {
            Ok(warnings) => break warnings,
            Err(_) if std::mem::take(&mut is_first) => {}
            Err(refusal) => return Err(Status::failed_precondition(refusal.0)),
        }
        tokio::time::sleep(PAUSE).await;
    };
    submission.release.get_or_insert_default().warnings.extend(warnings);
    Ok(())
}

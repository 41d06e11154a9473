//! What the error of a task means. Stock and older nodes send only a text, which [`from_text`] alone interprets.

use swarm_proto::ReasonKind;
use swarm_proto::v1::{TaskReason, TaskStatus};

use crate::lifecycle::Interruption;

/// The kind of a status's reason; `None` if it has no error.
pub fn of_status(status: &TaskStatus) -> Option<ReasonKind> {
    match &status.reason {
        _ if status.err.is_empty() => None,
        Some(reason) => Some(reason.kind()),
        None => Some(from_text(&status.err).kind()),
    }
}

/// The reason in the words of SwarmKit, dockerd and our earlier versions. An error may quote names and paths, so its
/// beginning decides wherever that is possible.
pub fn from_text(error: &str) -> TaskReason {
    let begins = |words: &str| error.starts_with(words);
    let has = |words: &str| error.contains(words);
    let kind = if let Some((_, path)) = error.split_once("bind source path does not exist: ") {
        return ReasonKind::MissingBindSource.about(path);
    } else if begins("runs until ") {
        ReasonKind::AwaitsSuccessor
    } else if begins("No such image") {
        ReasonKind::MissingImage
    } else if Interruption::in_error(error).is_some() {
        ReasonKind::Interrupted
    } else if begins("starting container failed") {
        let is_port = has("port is already allocated") || has("address already in use");
        if is_port { ReasonKind::PortInUse } else { ReasonKind::StartFailed }
    } else if error.ends_with("dockerexec: unhealthy container") || begins("not healthy yet: ") {
        ReasonKind::Unhealthy
    } else if begins("task: non-zero exit") {
        if error.ends_with(": OOM killed") { ReasonKind::OutOfMemory } else { ReasonKind::Exited }
    } else if begins("not ready: ") {
        ReasonKind::NotReady
    } else if begins("waiting for node ")
        || begins("waiting for its data")
        || has("swarm.volumes.give-up=")
    {
        ReasonKind::WaitingForData
    } else if has("starts on an empty volume") {
        let rest = error.split_once("its data is on ").map_or("", |(_, rest)| rest);
        return ReasonKind::EmptyVolume.about(rest.split(';').next().unwrap_or_default());
    } else if has("host-mode port already in use on") || has("max replicas per node limit") {
        ReasonKind::NodesTaken
    } else if has("insufficient resources on") {
        ReasonKind::InsufficientResources
    } else if begins("no suitable node") {
        ReasonKind::NoNode
    } else if has("has no free address") {
        ReasonKind::NoAddress
    } else {
        ReasonKind::Other
    };
    kind.into()
}

#[cfg(test)]
mod tests {
    use ReasonKind::*;

    use super::*;

    #[test]
    fn names_and_paths_in_an_error_do_not_decide_its_kind() {
        for (error, expected) in [
            ("task: non-zero exit (137): OOM killed", OutOfMemory),
            ("task: non-zero exit (137): dockerexec: unhealthy container", Unhealthy),
            (
                "invalid mount config: bind source path does not exist: /srv/CLASSROOM",
                MissingBindSource,
            ),
            ("starting container failed: exec: \"no suitable node\": not found", StartFailed),
            ("not ready: 503 starts on an empty volume", NotReady),
            ("no suitable node (insufficient resources on 2 nodes)", InsufficientResources),
            ("the machine was shut down", Interrupted),
            ("plugin ZOOM not found", Other),
        ] {
            assert_eq!(from_text(error).kind(), expected, "{error}");
        }
    }

    #[test]
    fn a_typed_reason_overrules_the_text() {
        let status = TaskStatus::default().with_error(Exited, "the machine was shut down");
        assert_eq!(of_status(&status), Some(Exited));
        assert_eq!(of_status(&TaskStatus { reason: None, ..status }), Some(Interrupted));
    }
}

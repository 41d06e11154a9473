//! The only module that reads the words of a task's error. Docker Engine and older nodes send nothing else, and the
//! errors of the engine are in Docker's words on every node.
//!
//! The texts here are those of released versions. They stay as they are when a message is reworded.

use swarm_proto::v1::TaskReason;
use swarm_proto::{Circumstance, ReasonKind};

use crate::labels::volumes::GIVE_UP;
use crate::lifecycle::Interruption;

/// What a node has failed to do, where the kind of the reason is too coarse for advice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeFault {
    /// A volume could not be mounted.
    VolumeMount,
    /// The log driver could not be started.
    LogDriver,
    /// No node could send the service's build.
    MissingBuild,
    /// The readiness check has got no answer in time.
    SlowCheck,
}

/// The exit of a task's program with a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Exit<'a> {
    /// The exit status, in decimal.
    pub status: &'a str,
    /// What the error says of the cause. It may be empty.
    pub cause: &'a str,
}

/// The reason in the words of SwarmKit, dockerd and our earlier versions. An error may quote names and paths, so its
/// beginning decides wherever that is possible.
pub(super) fn reason(error: &str) -> TaskReason {
    let begins = |words: &str| error.starts_with(words);
    let has = |words: &str| error.contains(words);
    let kind = if let Some((_, path)) = error.split_once("bind source path does not exist: ") {
        return ReasonKind::MissingBindSource.about(path);
    } else if begins("runs until ") {
        ReasonKind::AwaitsSuccessor
    } else if begins("No such image") {
        ReasonKind::MissingImage
    } else if Interruption::ALL.iter().any(|interruption| error.ends_with(interruption.text())) {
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
    } else if begins("waiting for node ") || begins("waiting for its data") || offers_give_up(error)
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

pub(super) fn circumstances(error: &str) -> impl Iterator<Item = Circumstance> {
    use Circumstance::*;
    let begins = |words: &str| error.starts_with(words);
    let has = |words: &str| error.contains(words);
    let awaits_services = begins("waiting for ") && has(" (");
    let needs_only_time = || {
        !error.replace(" (not healthy yet)", "").replace(" (not complete yet)", "").contains('(')
    };
    let is_coming = awaits_services && needs_only_time();
    let all = [
        (HostPortTaken, has("host-mode port already in use")),
        (ReplicaLimit, has("max replicas per node limit exceed")),
        (BesideOwnService, has("kept apart from its own service")),
        (ResourcesTaken, has("insufficient resources")),
        (VolumeInUse, has("volume is in use")),
        (DiskFull, has("disk is full")),
        (AwaitsDataNode, begins("waiting for node ")),
        (DataNodeRemoved, has("the node was removed")),
        (UnfitNode, error == Interruption::Unfit.text()),
        (DrainHeld, begins("the drain ")),
        (UpdatePaused, begins("stays on its drained node: ")),
        (RestartDelay, begins("restarts at ")),
        (NextImage, begins("next image: ")),
        (ServicesComing, is_coming),
        (ServicesBlocked, (awaits_services && !is_coming) || begins("waiting in a cycle: ")),
    ];
    all.into_iter().filter_map(|(circumstance, is_named)| is_named.then_some(circumstance))
}

/// Whether the error tells the user how to go on without the slot's data.
pub fn offers_give_up(error: &str) -> bool {
    error.contains(&format!("{GIVE_UP}="))
}

impl NodeFault {
    /// Whether the error names this fault, even in a quotation of an earlier task's error.
    pub fn is_in(self, error: &str) -> bool {
        error.contains(match self {
            Self::VolumeMount => "error while mounting volume",
            Self::LogDriver => "failed to initialize logging driver",
            Self::MissingBuild => "no node has the service's build",
            Self::SlowCheck => " within ",
        })
    }
}

impl<'a> Exit<'a> {
    /// Reads SwarmKit's format, such as `task: non-zero exit (137): OOM killed`.
    pub fn in_error(error: &'a str) -> Option<Self> {
        let (status, rest) = error.strip_prefix("task: non-zero exit (")?.split_once(')')?;
        Some(Self { status, cause: rest.trim_prefix(": ") })
    }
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
            assert_eq!(reason(error).kind(), expected, "{error}");
        }
    }

    #[test]
    fn the_texts_of_released_versions_have_their_circumstances() {
        use Circumstance::*;
        for (error, expected) in [
            (
                "no suitable node (disk is full on 1 node; host-mode port already in use on 2 nodes)",
                &[HostPortTaken, DiskFull][..],
            ),
            (
                "waiting for node a, which has its data: the node was removed",
                &[AwaitsDataNode, DataNodeRemoved],
            ),
            ("waiting for db (not healthy yet), migrate (not complete yet)", &[ServicesComing]),
            ("waiting for db (not healthy yet), migrate (the job has failed)", &[ServicesBlocked]),
            ("waiting in a cycle: a -> b -> a", &[ServicesBlocked]),
            ("task: non-zero exit (1)", &[]),
        ] {
            assert_eq!(Vec::from_iter(circumstances(error)), expected, "{error}");
        }
    }
}

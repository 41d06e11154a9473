//! The requests that a deployer may send. Pure.

use http::Method;

use crate::access::routes::matches;

/// What a request is, and so how it is judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    /// Concerns no stack.
    Free,
    /// Is refused with the status 404, after which clients try another way.
    Absent,
    Read(Shown),
    /// Removes an object, or reads its logs.
    Own(Stored),
    /// Creates or updates a secret or a config.
    Write(Stored),
    TaskLogs,
    CreateService,
    UpdateService,
    CreateNetwork,
    /// Reads, begins or stops the releases of a stack.
    Release,
    LoadImages,
    TagImage,
    RemoveImage,
    RemoveVolume,
    InspectContainer,
    /// Reads what a container prints or uses. `docker top` is not among these, since it runs the node's `ps` as root.
    WatchContainer,
    CopyFiles,
    CreateExec,
    UseExec,
    /// Uses the streams of the container of `swarm run`, or waits for its end.
    AttendOneOff,
}

/// A kind of object that belongs to a stack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stored {
    Service,
    Secret,
    Config,
    Network,
}

/// What an answer consists of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shown {
    /// Nodes, or the swarm itself.
    Common,
    /// Services, secrets or configs.
    Specified,
    Tasks,
    Networks,
    Containers,
    Images,
    Volumes,
    Events,
    Observations,
}

/// The patterns are those of `access::routes`. Everything else is refused.
#[rustfmt::skip]
const OPERATIONS: [(Operation, Method, &[&str]); 39] = [
    (Operation::Free, Method::GET, &["/_ping", "/version", "/distribution/*"]),
    (Operation::Free, Method::HEAD, &["/_ping"]),
    (Operation::Free, Method::POST, &["/auth"]),
    (Operation::Absent, Method::GET, &["/swarm/task-changes", "/plugins/*/json"]),
    (Operation::Read(Shown::Common), Method::GET, &["/info", "/swarm", "/nodes", "/nodes/{}"]),
    (Operation::Read(Shown::Specified), Method::GET, &[
        "/services", "/services/{}", "/secrets", "/secrets/{}", "/configs", "/configs/{}",
    ]),
    (Operation::Read(Shown::Tasks), Method::GET, &["/tasks", "/tasks/{}"]),
    (Operation::Read(Shown::Networks), Method::GET, &["/networks", "/networks/", "/networks/{}"]),
    (Operation::Read(Shown::Containers), Method::GET, &["/containers/json"]),
    (Operation::Read(Shown::Images), Method::GET, &["/images/json", "/images/*/json"]),
    (Operation::Read(Shown::Observations), Method::GET, &["/swarm/observations"]),
    (Operation::Read(Shown::Events), Method::GET, &["/events"]),
    (Operation::Own(Stored::Service), Method::GET, &["/services/{}/logs"]),
    (Operation::Own(Stored::Service), Method::DELETE, &["/services/{}"]),
    (Operation::Own(Stored::Secret), Method::DELETE, &["/secrets/{}"]),
    (Operation::Own(Stored::Config), Method::DELETE, &["/configs/{}"]),
    (Operation::Own(Stored::Network), Method::DELETE, &["/networks/{}"]),
    (Operation::Write(Stored::Secret), Method::POST, &["/secrets/create", "/secrets/{}/update"]),
    (Operation::Write(Stored::Config), Method::POST, &["/configs/create", "/configs/{}/update"]),
    (Operation::TaskLogs, Method::GET, &["/tasks/{}/logs"]),
    (Operation::CreateService, Method::POST, &["/services/create"]),
    (Operation::UpdateService, Method::POST, &["/services/{}/update"]),
    (Operation::CreateNetwork, Method::POST, &["/networks/create"]),
    (Operation::Release, Method::GET, &["/swarm/releases/{}", "/swarm/releases/{}/{}"]),
    (Operation::Release, Method::POST, &[
        "/swarm/releases/{}", "/swarm/releases/{}/rollback", "/swarm/releases/{}/{}/stop",
        "/swarm/releases/{}/survey",
    ]),
    (Operation::TagImage, Method::POST, &["/images/*/tag"]),
    (Operation::LoadImages, Method::POST, &["/images/load"]),
    (Operation::RemoveImage, Method::DELETE, &["/images/*"]),
    (Operation::Read(Shown::Volumes), Method::GET, &["/volumes", "/volumes/{}"]),
    (Operation::RemoveVolume, Method::DELETE, &["/volumes/{}"]),
    (Operation::InspectContainer, Method::GET, &["/containers/{}/json"]),
    (Operation::WatchContainer, Method::GET, &["/containers/{}/logs", "/containers/{}/stats"]),
    (Operation::CopyFiles, Method::GET, &["/containers/{}/archive"]),
    (Operation::CopyFiles, Method::HEAD, &["/containers/{}/archive"]),
    (Operation::CopyFiles, Method::PUT, &["/containers/{}/archive"]),
    (Operation::CreateExec, Method::POST, &["/containers/{}/exec"]),
    (Operation::UseExec, Method::POST, &["/exec/{}/start", "/exec/{}/resize"]),
    (Operation::AttendOneOff, Method::POST, &[
        "/containers/{}/attach", "/containers/{}/resize", "/containers/{}/wait",
    ]),
    (Operation::UseExec, Method::GET, &["/exec/{}/json"]),
];

impl Operation {
    pub(super) fn of(method: &Method, path: &str) -> Option<Self> {
        let mut rows = OPERATIONS.into_iter().filter(|(_, listed, _)| listed == method);
        rows.find(|(.., patterns)| patterns.iter().any(|it| matches(it, path))).map(|(it, ..)| it)
    }
}

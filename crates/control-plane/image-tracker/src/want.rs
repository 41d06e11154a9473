//! What a node may ask for: the image of one of its unfinished tasks, a build that such a task backs up, a spare
//! copy that it was assigned, or an image that goes with one of its standbys.

use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use swarm_proto::images::LocateRequest;
use swarm_proto::images::locate_request::Purpose;
use swarm_proto::v1::{ImageRequest, Node, Service, Task, TaskSpec};
use swarm_slot_copies::leader::standby;
use swarm_store::Tables;
use swarm_task_rules::image::{grant, image_request};
use swarm_task_rules::labels::{DataJob, repository};

/// An image that a node may have. Nodes that want the same one share its sources.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wanted {
    /// An image that no registry has, by its ID.
    Local(String),
    /// A registry's image.
    Named {
        /// In the form of `Reference::key`.
        reference: String,
        /// The fingerprint of the task's credentials.
        grant: String,
        /// That of the node, since a name may stand for an image for each.
        architecture: String,
    },
}

/// Why a node gets no source.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The node has asked for what it must not have, or no longer needs.
    #[error("the node has no task that needs this image")]
    NotAssigned,
    /// The task's image is no name, or the digest is none.
    #[error("the image has no valid name")]
    InvalidName,
    /// The node has too many requests open.
    #[error("the node fetches too many images at once")]
    TooMany,
}

/// The digest with which the service of a task last named the task's tag. A client removes the digest if it updates the
/// service while the registry is down.
pub(crate) fn last_digest(tables: &Tables, request: &LocateRequest) -> Option<String> {
    let (task, wanted) = asking_task(tables, request)?;
    let digest_in = |spec: &TaskSpec| {
        let earlier = image_request(spec)?;
        let (name, digest) = earlier.reference.split_once('@')?;
        (name == wanted.reference).then(|| digest.to_owned())
    };
    let previous = tables.get::<Service>(&task.service_id)?.previous_spec.as_ref();
    previous.and_then(|spec| digest_in(spec.task.as_ref()?)).or_else(|| {
        // Later updates have replaced that specification, but finished tasks may still have it.
        let tasks = tables.tasks_by_service(&task.service_id);
        let found =
            tasks.filter_map(|it| Some((it.spec_version?.index, digest_in(it.spec.as_ref()?)?)));
        Some(found.max()?.1)
    })
}

/// The ID of the image that the slot of a task has last run under its tag, if the task's node has that for a standby.
pub(crate) fn standby_image(tables: &Tables, request: &LocateRequest) -> Option<String> {
    let Purpose::TaskId(id) = request.purpose.as_ref()? else { return None };
    standby::last_image(tables, tables.get::<Task>(id)?)
}

/// The task for which a node asks, and the image that it asks for.
fn asking_task<'a>(
    tables: &'a Tables,
    request: &LocateRequest,
) -> Option<(&'a Task, ImageRequest)> {
    let (Purpose::TaskId(id) | Purpose::PredecessorId(id)) = request.purpose.as_ref()? else {
        return None;
    };
    let task = tables.get::<Task>(id)?;
    let wanted = match request.purpose {
        Some(Purpose::TaskId(_)) => image_request(task.spec.as_ref()?)?,
        _ => ImageRequest::clone(task.next_image.as_ref()?),
    };
    Some((task, wanted))
}

pub(crate) fn architecture(node: &Node) -> &str {
    let platform = node.description.as_ref().and_then(|it| it.platform.as_ref());
    platform.map_or("", |platform| &platform.architecture)
}

/// What the request asks for. `is_spare` tells whether the node was assigned a copy of the image with this ID.
pub(crate) fn wanted(
    tables: &Tables,
    node_id: &str,
    request: &LocateRequest,
    is_spare: impl Fn(&str) -> bool,
) -> Result<Wanted, Refusal> {
    let own_task = |id: &str| {
        let has_ended = |task: &Task| task.has_ended();
        tables.get::<Task>(id).filter(|task| task.node_id == node_id && !has_ended(task))
    };
    // Only managers back up the swarm's state, and they may have any build.
    let backs_up = |id: &str| {
        let mut tasks = tables.tasks_by_node(node_id).filter(|task| !task.has_ended());
        tasks.any(|task| {
            DataJob::of_task(task) == Some(DataJob::State)
                && repository::images(task).any(|it| it == id)
        })
    };
    let for_standbys = || standby::images_by_node(tables).remove(node_id).into_iter().flatten();
    let stands_by =
        |id: &str| for_standbys().any(|it| it.local_image.is_some_and(|it| it.id == id));
    let image = match &request.purpose {
        Some(Purpose::SpareId(id)) if is_spare(id) || backs_up(id) || stands_by(id) => {
            return Ok(Wanted::Local(id.clone()));
        }
        Some(Purpose::TaskId(id)) => {
            own_task(id).and_then(|task| image_request(task.spec.as_ref()?))
        }
        Some(Purpose::PredecessorId(id)) => {
            own_task(id).and_then(|task| task.next_image.as_deref().cloned())
        }
        Some(Purpose::StandbyReference(reference)) => {
            for_standbys().find(|it| it.reference == *reference && it.local_image.is_none())
        }
        Some(Purpose::SpareId(_)) | None => None,
    };
    let image = image.ok_or(Refusal::NotAssigned)?;
    if let Some(local) = image.local_image {
        return Ok(Wanted::Local(local.id));
    }
    let mut reference = Reference::parse(&image.reference).map_err(|_| Refusal::InvalidName)?;
    if reference.digest().is_none() && !request.digest.is_empty() {
        let digest = Digest::parse(&request.digest).map_err(|_| Refusal::InvalidName)?;
        reference = reference.with_digest(digest);
    }
    let node = tables.get::<Node>(node_id).ok_or(Refusal::NotAssigned)?;
    Ok(Wanted::Named {
        reference: reference.key(),
        grant: grant(&image.registry_auth),
        architecture: architecture(node).to_owned(),
    })
}

//! An image as an archive describes it.

use swarm_docker_values::reference::Reference;

/// One image of an archive.
pub(super) struct Found {
    pub(super) config: Vec<u8>,
    /// The layers' names in the archive, lowest first.
    pub(super) layers: Vec<String>,
    pub(super) names: Vec<Reference>,
}

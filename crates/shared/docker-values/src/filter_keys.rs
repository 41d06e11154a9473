//! The names of the filters that each list and each prune command accepts.

/// `docker ps`.
pub const CONTAINERS: [&str; 15] = [
    "ancestor",
    "before",
    "exited",
    "expose",
    "health",
    "id",
    "is-task",
    "isolation",
    "label",
    "name",
    "network",
    "publish",
    "since",
    "status",
    "volume",
];
/// `docker container prune`.
pub const CONTAINER_PRUNE: [&str; 3] = ["label", "label!", "until"];
/// `docker images`.
pub const IMAGES: [&str; 7] =
    ["before", "dangling", "label", "label!", "reference", "since", "until"];
/// `docker image prune`.
pub const IMAGE_PRUNE: [&str; 4] = ["dangling", "label", "label!", "until"];
/// `docker volume ls`.
pub const VOLUMES: [&str; 4] = ["dangling", "driver", "label", "name"];
/// `docker volume prune`.
pub const VOLUME_PRUNE: [&str; 3] = ["all", "label", "label!"];

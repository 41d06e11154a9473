//! Warns of a `docker service update --image` that has rolled nothing out because the client has not looked the name up.
//!
//! Version 29 of the `docker` command skips that lookup (docker/cli#7302). Its request then equals that of any update
//! that changes nothing, such as a repeated `--replicas`, which must not roll out a new image.

use swarm_proto::v1::Service;

const WARNING: &str = "nothing has changed; docker 29 does not look for a newer image with --image, so add --force to roll one out";

/// Whether the `docker` command has sent this request without a lookup. Only `service update` of version 29 and later
/// sends `rollback=none`.
pub(super) fn is_suspected(rollback_parameter: &str, image: &str) -> bool {
    rollback_parameter == "none" && !image.contains('@')
}

/// The warning for a service that such a request has updated.
pub(super) fn warning(updated: &Service) -> Option<String> {
    (updated.spec == updated.previous_spec).then(|| WARNING.to_owned())
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{Annotations, ServiceSpec};

    use super::*;

    #[test]
    fn only_a_bare_name_from_docker_29_is_suspected() {
        assert!(is_suspected("none", "shop:latest"));
        assert!(!is_suspected("none", "shop:latest@sha256:1"));
        assert!(!is_suspected("", "shop:latest"));
        assert!(!is_suspected("previous", "shop:latest"));
    }

    #[test]
    fn an_update_that_changes_something_gets_no_warning() {
        let spec = |name: &str| {
            let annotations = Annotations { name: name.to_owned(), ..Default::default() };
            Some(ServiceSpec { annotations: Some(annotations), ..Default::default() })
        };
        let updated =
            |old, new| Service { previous_spec: spec(old), spec: spec(new), ..Default::default() };
        assert!(warning(&updated("a", "a")).is_some());
        assert_eq!(warning(&updated("a", "b")), None);
    }
}

//! Warns of a `docker service update --image` that has rolled nothing out because the client has not looked the name up.
//!
//! Version 29 of the `docker` command skips that lookup (docker/cli#7302). Its request then equals that of any update
//! that changes nothing, such as a repeated `--replicas`, which must not roll out a new image.

pub(super) const WARNING: &str = "the service is unchanged; docker 29 does not look for a newer image with --image, so add --force to roll one out";

/// Whether the `docker` command has sent this request without a lookup. Only `service update` of version 29 and later
/// sends `rollback=none`.
pub(super) fn is_suspected(rollback_parameter: &str, image: &str) -> bool {
    rollback_parameter == "none" && !image.contains('@')
}

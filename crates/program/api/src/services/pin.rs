//! Pins a service's image to its digest, so that all nodes run the same one.
//!
//! This is only for API versions before 1.30: later clients query `/distribution` themselves and send a pinned image.

use crate::distribution::lookup::look_up;
use crate::state::ApiState;

/// The digest of this image could not be determined. The client gets the text as a warning.
#[derive(Debug, thiserror::Error)]
#[error(
    "image {0} could not be accessed on a registry to record\nits digest. Each node will access {0} \
     independently,\npossibly leading to different nodes running different\nversions of the image.\n"
)]
pub(super) struct NotPinned(String);

/// Returns the image with its digest.
pub(super) async fn pin(
    state: &ApiState,
    image: &str,
    encoded_auth: &str,
) -> Result<String, NotPinned> {
    if image.contains('@') {
        return Ok(image.to_owned());
    }
    let digest = match look_up(state, image, encoded_auth).await {
        Ok(found) => found.descriptor.digest,
        Err(error) => {
            tracing::warn!(image, %error, "unable to pin image to digest");
            None
        }
    };
    digest
        .map(|digest| format!("{}@{digest}", with_tag(image)))
        .ok_or_else(|| NotPinned(image.to_owned()))
}

fn with_tag(image: &str) -> String {
    let (_, tag) = swarm_docker_values::reference::split_tag(image);
    if tag.is_some() { image.to_owned() } else { format!("{image}:latest") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adds_the_default_tag() {
        for (image, expected) in [
            ("alpine", "alpine:latest"),
            ("alpine:3", "alpine:3"),
            ("localhost:5000/a", "localhost:5000/a:latest"),
            ("localhost:5000/a:1", "localhost:5000/a:1"),
        ] {
            assert_eq!(with_tag(image), expected);
        }
    }
}

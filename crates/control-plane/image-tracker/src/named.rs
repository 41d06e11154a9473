//! What a service remembers about the names of its image.

use std::borrow::Cow;

use swarm_docker_values::reference::Reference;
use swarm_proto::v1::{NamedImage, Service};
use swarm_task_rules::image::image_request;

/// The name of an image in one spelling, and without its digest unless it has no tag.
pub fn tag_of(image: &str) -> String {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    match Reference::parse(name) {
        Ok(tag) if tag.tag().is_some() || name == image => tag.key(),
        _ => image.to_owned(),
    }
}

/// The newest image that the service has had under each of its last names. Older leaders don't keep this list, so if it
/// is empty, the specification tells.
pub fn named_images(service: &Service) -> Cow<'_, [NamedImage]> {
    if !service.named_images.is_empty() {
        return Cow::Borrowed(&service.named_images);
    }
    let request = service.spec.as_ref().and_then(|spec| image_request(spec.task.as_ref()?));
    let request = request.filter(|it| it.local_image.is_some() || it.reference.contains('@'));
    let named = request.map(|request| NamedImage {
        name: tag_of(&request.reference),
        digest: request.reference.split_once('@').map_or("", |(_, digest)| digest).to_owned(),
        build: request.local_image,
        named_at_nanos: service.image_tagged_at_nanos,
    });
    named.into_iter().collect()
}

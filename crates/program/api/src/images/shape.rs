//! The fields of an image that Docker always sends.

use bollard_stubs::models::{ImageInspect, ImageSummary};
use http::{HeaderMap, header};
use serde::Serialize;
use swarm_docker_values::timestamp;

use crate::containers::CONFIG;
use crate::http::shape::Field::{Map, Null, Number, Object, Optional, Text};
use crate::http::shape::Shape;
use crate::http::version::ApiVersion;

/// Since this version, `Config` has only the fields that the image sets.
const BARE_CONFIG_SINCE: ApiVersion = ApiVersion(1, 50);
/// Since this version, images have no information about the container that they were created from.
const NO_CONTAINER_SINCE: ApiVersion = ApiVersion(1, 45);
/// Since this version, an image has one size. Older clients use the other one, which was always equal.
const ONE_SIZE_SINCE: ApiVersion = ApiVersion(1, 44);
/// Since this version, an image without names has empty lists instead of `<none>`.
const EMPTY_NAMES_SINCE: ApiVersion = ApiVersion(1, 43);

/// The fields of an image for this client. Compose 1 may ask for the newest API version, but it can't recreate a
/// container without the image's `ContainerConfig`.
pub(super) fn image_for(headers: &HeaderMap, version: ApiVersion) -> Shape {
    match headers.get(header::USER_AGENT) {
        Some(agent) if agent.as_bytes().starts_with(b"docker-compose/1.") => WITH_CONTAINER,
        _ => image(version),
    }
}

/// The fields of an image in this API version.
fn image(version: ApiVersion) -> Shape {
    match version {
        _ if version < NO_CONTAINER_SINCE => WITH_CONTAINER,
        _ if version < BARE_CONFIG_SINCE => WITH_FULL_CONFIG,
        _ => IMAGE,
    }
}

/// An image with the size that only old clients use.
#[derive(Debug, Serialize)]
pub(crate) struct WithSize<T> {
    #[serde(flatten)]
    image: T,
    #[serde(rename = "VirtualSize", skip_serializing_if = "Option::is_none")]
    virtual_size: Option<i64>,
    /// The type of the details lacks this field.
    #[serde(rename = "Parent", skip_serializing_if = "Option::is_none")]
    pub(super) parent: Option<String>,
}

/// An image in a list, for a client of this version.
pub(crate) fn summary(version: ApiVersion, image: ImageSummary) -> WithSize<ImageSummary> {
    WithSize { virtual_size: (version < ONE_SIZE_SINCE).then_some(image.size), image, parent: None }
}

/// The same for `docker images`, where old clients show no line for an image without names.
pub(super) fn listed(version: ApiVersion, mut image: ImageSummary) -> WithSize<ImageSummary> {
    if version < EMPTY_NAMES_SINCE && image.repo_tags.is_empty() && image.repo_digests.is_empty() {
        image.repo_tags.push("<none>:<none>".to_owned());
        image.repo_digests.push("<none>@<none>".to_owned());
    }
    summary(version, image)
}

/// The details of an image, for a client of this version.
pub(super) fn inspected(version: ApiVersion, mut image: ImageInspect) -> WithSize<ImageInspect> {
    if version < ONE_SIZE_SINCE && image.created.as_deref().is_none_or(str::is_empty) {
        image.created = Some(timestamp::ZERO.to_owned());
    }
    WithSize { virtual_size: image.size.filter(|_| version < ONE_SIZE_SINCE), image, parent: None }
}

macro_rules! image {
    ($config:expr $(, $former:expr)*) => {
        &[
            ("Id", Text),
            ("RepoTags", Null),
            ("RepoDigests", Null),
            ("Parent", Text),
            ("Comment", Text),
            ("Created", Optional),
            $($former,)*
            ("DockerVersion", Text),
            ("Author", Text),
            ("Config", $config),
            ("Architecture", Text),
            ("Variant", Optional),
            ("Os", Text),
            ("OsVersion", Optional),
            ("Size", Number),
            ("VirtualSize", Optional),
            ("GraphDriver", Null),
            ("RootFS", Map),
            ("Metadata", Map),
        ]
    };
}

const IMAGE: Shape = image!(Map);
const WITH_FULL_CONFIG: Shape = image!(Object(CONFIG));
const WITH_CONTAINER: Shape =
    image!(Object(CONFIG), ("Container", Text), ("ContainerConfig", Object(CONFIG)));

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::http::shape::Shaped;

    #[test]
    fn old_clients_get_the_fields_that_they_know() {
        let written = |version| {
            let image = ImageInspect { size: Some(5), ..Default::default() };
            let shaped = Shaped::new(self::image(version), &inspected(version, image));
            serde_json::to_value(shaped.expect("an object")).expect("JSON")
        };
        let old = written(ApiVersion(1, 41));
        let new = written(ApiVersion(1, 51));
        assert_eq!(old["VirtualSize"], json!(5));
        assert_eq!(old["ContainerConfig"]["User"], json!(""));
        assert_eq!((&new["VirtualSize"], &new["ContainerConfig"]), (&Value::Null, &Value::Null));

        let listed = |version| {
            let image = ImageSummary { size: 5, ..Default::default() };
            serde_json::to_value(summary(version, image)).expect("JSON")["VirtualSize"].clone()
        };
        assert_eq!(listed(ApiVersion(1, 43)), json!(5));
        assert_eq!(listed(ApiVersion(1, 44)), Value::Null);
    }
}

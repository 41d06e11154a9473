//! `docker system df`: the disk usage of images, containers, volumes and the build cache.
//!
//! The response has the format of API versions before 1.52, which all clients support.

use serde_json::{Map, Value, json};

use crate::engine_backend::ListContainers;
use crate::error::ApiError;
use crate::http::version::ApiVersion;
use crate::images;
use crate::state::ApiState;

pub(super) async fn disk_usage(
    state: &ApiState,
    version: ApiVersion,
    kinds: &[String],
) -> Result<Value, ApiError> {
    const KINDS: [&str; 4] = ["container", "image", "volume", "build-cache"];
    if let Some(unknown) = kinds.iter().find(|kind| !KINDS.contains(&kind.as_str())) {
        return Err(ApiError::invalid(format!("unknown object type: {unknown}")));
    }
    let wants = |kind: &str| kinds.is_empty() || kinds.iter().any(|k| k == kind);
    let mut usage = Map::new();
    if wants("image") {
        let of_images = state.engine.image_usage().await?;
        usage.insert("LayersSize".to_owned(), json!(of_images.layers_size));
        let images = of_images.images.into_iter().map(|image| images::summary(version, image));
        let images: Vec<_> = images.collect();
        usage.insert("Images".to_owned(), json!(images));
    }
    if wants("container") {
        let options = ListContainers { all: true, size: true, ..Default::default() };
        let containers = serde_json::from_slice(&state.engine.list_containers(options).await?);
        let containers = containers.map_err(|error| ApiError::system(error.to_string()))?;
        usage.insert("Containers".to_owned(), containers);
    }
    if wants("volume") {
        usage.insert("Volumes".to_owned(), json!(state.engine.volume_usage().await?));
    }
    let mut cache_bytes = 0u64;
    if wants("build-cache") {
        let records = match &state.builder {
            Some(builder) => builder.cache_usage().await?,
            None => Vec::new(),
        };
        cache_bytes = records.iter().filter_map(|record| record["Size"].as_u64()).sum();
        usage.insert("BuildCache".to_owned(), json!(records));
    }
    usage.insert("BuilderSize".to_owned(), json!(cache_bytes));
    Ok(Value::Object(usage))
}

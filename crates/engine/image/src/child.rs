//! Makes an image from another one and a layer on top, as `docker commit` does.
//!
//! Mirrors moby's `image.NewChildImage`. The new image does not depend on its parent: they only share layers.

use std::io::Read;
use std::sync::Arc;

use bollard_stubs::models::ImageConfig;
use serde_json::{Value, json};
use swarm_base::error::{Error, Result};
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use swarm_docker_values::timestamp;

use super::config::{CONFIG_BYTES_MAX, History, Image};
use super::layers::StagedLayer;
use super::outgoing::HeldImage;
use super::store::ImageStore;
use crate::archive::check_runnable;

/// The fields that a child takes from its parent's config.
const INHERITED: [&str; 6] =
    ["architecture", "history", "os", "os.features", "os.version", "variant"];
/// An archive without members is just its end mark.
const EMPTY_ARCHIVE: [u8; 1024] = [0; 1024];

/// What distinguishes a child from its parent, besides the layer.
#[derive(Debug, Default)]
pub struct Child {
    /// The default settings of its containers.
    pub config: ImageConfig,
    /// The name that it gets.
    pub name: Option<Reference>,
    /// The author, for its config and its history.
    pub author: String,
    /// The comment in its history.
    pub comment: String,
    /// The command that made the layer.
    pub created_by: String,
}

impl ImageStore {
    /// Unpacks an uncompressed layer for [`add_child`](Self::add_child).
    pub fn stage_child(&self, parent: &Image, tar: impl Read) -> Result<StagedLayer> {
        self.stage_layer(parent.chain_ids().last(), None, tar)
    }

    /// Adds the child. An empty layer only leaves a step in the history.
    pub fn add_child(
        &self,
        mut parent: HeldImage,
        layer: StagedLayer,
        child: Child,
    ) -> Result<Arc<Image>> {
        let layer = Some(layer).filter(|layer| *layer.diff_id() != Digest::of(&EMPTY_ARCHIVE));
        let config = config(&parent, layer.as_ref().map(StagedLayer::diff_id), &child)?;
        if config.len() > CONFIG_BYTES_MAX {
            let message = format!("the image's config has more than {CONFIG_BYTES_MAX} bytes");
            return Err(Error::invalid(message));
        }
        check_runnable(&Image::parse(&config)?)?;
        self.store_layers(layer.into_iter().collect(), &mut parent.lease)?;
        let image = self.add(&config, child.name.as_slice(), &parent.lease)?;
        self.set_parent(&image.id, &parent.image.id);
        child.name.iter().for_each(|name| self.publish("tag", &image, &name.familiar()));
        Ok(image)
    }

    /// Records where an image came from. The image is complete without this.
    fn set_parent(&self, image: &Digest, parent: &Digest) {
        let recorded = self.update(&mut self.state_mut(), |index| {
            if let Some(record) = index.images.get_mut(image) {
                record.parent = Some(parent.clone());
            }
        });
        if let Err(error) = recorded {
            tracing::warn!(%image, %error, "the image shows no parent");
        }
    }
}

fn config(parent: &HeldImage, layer: Option<&Digest>, child: &Child) -> Result<Vec<u8>> {
    let mut fields = parent.config_json()?;
    fields.retain(|name, _| INHERITED.contains(&name.as_str()));
    let created = timestamp::now();
    let mut history = match fields.remove("history") {
        Some(Value::Array(steps)) => steps,
        _ => Vec::new(),
    };
    let diff_ids = &parent.image.file.rootfs.diff_ids;
    if history.is_empty() {
        // Steps belong to layers by their order.
        history.resize(diff_ids.len(), json!({}));
    }
    history.push(json!(History {
        created: Some(created.clone()),
        author: child.author.clone(),
        created_by: child.created_by.clone(),
        comment: child.comment.clone(),
        empty_layer: layer.is_none(),
    }));
    let diff_ids: Vec<&Digest> = diff_ids.iter().chain(layer).collect();
    let mut config = Value::Object(fields);
    config["created"] = json!(created);
    config["config"] = json!(child.config);
    config["history"] = json!(history);
    config["rootfs"] = json!({ "type": "layers", "diff_ids": diff_ids });
    for (name, text) in [("author", &child.author), ("comment", &child.comment)] {
        if !text.is_empty() {
            config[name] = json!(text);
        }
    }
    Ok(config.to_string().into_bytes())
}

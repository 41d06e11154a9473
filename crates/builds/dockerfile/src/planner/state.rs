//! What a stage has reached: its files and its config. A later stage may start from it.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::budget::ENTRY_BYTES;
use crate::graph::NodeId;
use crate::plan::{ImageConfig, Options};
use crate::settings::Settings;

const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

#[derive(Clone)]
pub(super) struct StageState {
    pub(super) node: NodeId,
    /// The image's config without `settings`.
    pub(super) image: ImageConfig,
    pub(super) settings: Settings,
    /// The names that `ARG` has declared, and their order.
    pub(super) arguments: BTreeMap<String, usize>,
}

impl StageState {
    /// Starts from an image. An empty config stands for `scratch` or a directory.
    pub(super) fn new(node: NodeId, mut image: ImageConfig, platform: &str) -> Self {
        if image.is_empty() {
            let fields = ["os", "architecture", "variant"].map(String::from);
            image.extend(fields.into_iter().zip(platform.split('/').map(Value::from)));
            image.insert("rootfs".to_owned(), json!({ "type": "layers", "diff_ids": [] }));
            image.insert("config".to_owned(), json!({ "WorkingDir": "/" }));
        }
        let mut settings = match image.remove("config") {
            Some(Value::Object(fields)) => Settings::new(fields),
            _ => Settings::default(),
        };
        if settings.environment.get("PATH").is_none() {
            settings.set_variable("PATH", DEFAULT_PATH);
        }
        Self { node, image, settings, arguments: BTreeMap::new() }
    }

    /// Roughly what a copy costs.
    pub(super) fn bytes(&self) -> usize {
        let mut bytes = 2 * self.settings.visible.bytes() + self.arguments_bytes();
        let mut waiting: Vec<&Value> =
            self.image.values().chain(self.settings.fields.values()).collect();
        while let Some(value) = waiting.pop() {
            bytes += ENTRY_BYTES + value.as_str().map_or(0, str::len);
            waiting.extend(value.as_array().into_iter().flatten());
            for (key, value) in value.as_object().into_iter().flatten() {
                bytes += key.len();
                waiting.push(value);
            }
        }
        bytes
    }

    pub(super) fn arguments_bytes(&self) -> usize {
        self.arguments.keys().map(|name| name.len() + ENTRY_BYTES).sum()
    }

    /// The config of the result.
    pub(super) fn into_config(mut self, options: &Options) -> ImageConfig {
        for (name, value) in &options.labels {
            self.settings.insert("Labels", name, json!(value));
        }
        let mut fields = self.settings.into_fields();
        // Go leaves out empty lists, such as that of `ENTRYPOINT []`.
        fields.retain(|_, value| !value.is_null() && *value != json!([]));
        self.image.insert("config".to_owned(), fields.into());
        self.image
    }
}

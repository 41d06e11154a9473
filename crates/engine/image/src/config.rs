//! The image config: an image's metadata.
//!
//! Mirrors the OCI image spec's config.json with Docker's additions (Healthcheck, OnBuild, Shell). Other fields stay in
//! the stored blob, whose bytes are never rewritten, since their digest is the image's ID.

use std::fmt;
use std::sync::LazyLock;

use bollard_stubs::models::ImageConfig;
use regex::{Captures, Regex};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};
use swarm_docker_values::digest::Digest;

use super::platform::Platform;

/// Configs are kept in memory, where they can take many times their length. Real ones have a few kilobytes.
pub const CONFIG_BYTES_MAX: usize = 4 * 1024 * 1024;

/// An empty step is two bytes long and takes a hundred in memory. Real images have a few dozen steps.
const STEPS_MAX: usize = 10_000;

/// An image: its ID and its parsed config.
#[derive(Debug, Clone)]
pub struct Image {
    /// The digest of the config.
    pub id: Digest,
    /// The config itself.
    pub file: ConfigFile,
}

/// The fields of config.json that the engine reads.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ConfigFile {
    /// The CPU architecture, as Go names it.
    #[serde(default)]
    pub architecture: String,
    /// The CPU variant (`v7`).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub variant: String,
    /// The operating system.
    #[serde(default)]
    pub os: String,
    /// When the image was created (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<String>,
    /// The image's author.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub author: String,
    /// The commit message.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
    /// The default settings of its containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<ImageConfig>,
    /// The layers.
    pub rootfs: RootFs,
    /// The build steps.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "steps")]
    pub history: Option<Vec<History>>,
}

/// The layers of an image by the digests of their uncompressed archives, lowest first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RootFs {
    /// `layers`. Docker does not check it.
    #[serde(rename = "type", default)]
    pub kind: String,
    /// The digests.
    #[serde(default)]
    pub diff_ids: Vec<Digest>,
}

/// One step of an image's build.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct History {
    /// When it ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<String>,
    /// The author.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub author: String,
    /// The command.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub created_by: String,
    /// The message.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
    /// Whether the step created no layer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub empty_layer: bool,
}

impl Image {
    /// Parses a config as Go's decoder does. Its digest becomes the ID.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let file: ConfigFile = swarm_http::json::from_text(&text(bytes)).map_err(|error| {
            if error.to_string() == "missing field `rootfs`" {
                return Error::invalid("invalid image JSON, no RootFS key");
            }
            Error::invalid(format!("invalid image config: {error}")).with_source(error)
        })?;
        Ok(Self { id: Digest::of(bytes), file })
    }

    /// The default settings of its containers; empty if the config has none.
    pub fn config(&self) -> ImageConfig {
        self.file.config.clone().unwrap_or_default()
    }

    /// The platform that it was built for, according to its config.
    pub fn platform(&self) -> Platform {
        Platform {
            os: self.file.os.clone(),
            architecture: self.file.architecture.clone(),
            variant: Some(self.file.variant.clone()).filter(|variant| !variant.is_empty()),
        }
    }

    /// The chain IDs of its layers, lowest first.
    pub fn chain_ids(&self) -> Vec<Digest> {
        chain_ids(&self.file.rootfs.diff_ids)
    }
}

/// The text of a config. Like Go, this replaces invalid UTF-8, and escapes of half a surrogate pair.
pub(super) fn text(bytes: &[u8]) -> String {
    // Pairs and other escapes are matched too, so that no match begins in the middle of them.
    static ESCAPE: LazyLock<Regex> = LazyLock::new(|| {
        let hex = "[0-9a-fA-F]{2}";
        let pair = format!(r"u[dD][89abAB]{hex}\\u[dD][c-fC-F]{hex}");
        Regex::new(&format!(r"\\(?:{pair}|(u[dD][89a-fA-F]{hex})|.)")).expect("a valid expression")
    });
    let text = String::from_utf8_lossy(bytes);
    if !(text.contains(r"\ud") || text.contains(r"\uD")) {
        return text.into_owned();
    }
    let repair = |found: &Captures<'_>| match found.get(1) {
        Some(_) => char::REPLACEMENT_CHARACTER.to_string(),
        None => found[0].to_owned(),
    };
    ESCAPE.replace_all(&text, repair).into_owned()
}

/// The chain IDs of a stack of layers, lowest first.
pub fn chain_ids(diff_ids: &[Digest]) -> Vec<Digest> {
    let mut chain: Vec<Digest> = Vec::with_capacity(diff_ids.len());
    for diff_id in diff_ids {
        chain.push(Digest::chain(chain.last(), diff_id));
    }
    chain
}

fn steps<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> std::result::Result<Option<Vec<History>>, D::Error> {
    struct Steps;

    impl<'de> Visitor<'de> for Steps {
        type Value = Option<Vec<History>>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list of steps")
        }

        fn visit_seq<A: SeqAccess<'de>>(
            self,
            mut list: A,
        ) -> std::result::Result<Self::Value, A::Error> {
            let mut steps = Vec::new();
            while let Some(step) = list.next_element()? {
                if steps.len() == STEPS_MAX {
                    let message = format!("its history has more than {STEPS_MAX} steps");
                    return Err(serde::de::Error::custom(message));
                }
                steps.push(step);
            }
            Ok(Some(steps))
        }
    }

    deserializer.deserialize_seq(Steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configs_are_read_as_go_reads_them() {
        let text = br#"{
            "Architecture": "amd64", "os": "windows", "os": "linux", "variant": null, "author": null,
            "comment": "\udcff \ud83d\ude00 \\udcff",
            "config": {
                "cmd": "serve", "Entrypoint": null, "Env": ["A=1", null], "Labels": {"a": null},
                "Volumes": {"/data": null}, "ExposedPorts": {"80/tcp": {"x": 1}}, "Healthcheck": {"test": ["NONE"]}
            },
            "history": [null, {"Created_By": "a", "comment": null, "empty_layer": null}],
            "RootFS": {"diff_ids": null}
        }"#;
        let image = Image::parse(text).expect("a config");
        assert_eq!(image.platform().to_string(), "linux/amd64");
        assert_eq!(image.file.comment, "\u{fffd} \u{1f600} \\udcff");
        let config = serde_json::json!(image.config());
        assert_eq!(config["Cmd"], serde_json::json!(["serve"]));
        assert_eq!(config["Labels"], serde_json::json!({"a": ""}));
        assert_eq!(config["Volumes"], serde_json::json!({"/data": {}}));
        assert_eq!(config["ExposedPorts"], serde_json::json!({"80/tcp": {}}));
        assert_eq!(config["Healthcheck"]["Test"], serde_json::json!(["NONE"]));
        assert_eq!(image.file.history.expect("steps")[1].created_by, "a");
        let latin1 = Image::parse(b"{\"author\":\"J\xf6rg\",\"rootfs\":{}}").expect("a config");
        assert_eq!(latin1.file.author, "J\u{fffd}rg");

        let refusal = |text: &str| Image::parse(text.as_bytes()).expect_err(text).to_string();
        assert_eq!(refusal(r#"{"rootfs":null}"#), "invalid image JSON, no RootFS key");
        assert!(refusal(r#"{"rootfs":{},"config":{"Env":"A=1"}}"#).ends_with("(at config.Env)"));
    }

    #[test]
    fn long_histories_are_refused() {
        let config = |history: &str| {
            let text = format!(r#"{{"rootfs":{{"type":"layers"}},"history":{history}}}"#);
            Image::parse(text.as_bytes()).map(|image| image.file.history.map(|steps| steps.len()))
        };
        assert_eq!(config("null").expect("a config"), None);
        assert_eq!(config(r#"[{"created_by":"a"},{}]"#).expect("a config"), Some(2));
        let many = format!("[{}{{}}]", "{},".repeat(STEPS_MAX));
        let message = config(&many).expect_err("refused").to_string();
        assert!(message.contains("more than 10000 steps"), "{message}");
    }
}

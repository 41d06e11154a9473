//! The list of steps in an image's config. BuildKit has a list of its own, whose keys only BuildKit can compute.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_base::error::{Error, Result};
use swarm_dockerfile::ImageConfig;
use swarm_image::Digest;

/// The field of the config. A format that older daemons would misunderstand needs another name.
pub(crate) const FIELD: &str = "swarm.cache.v1";

/// A step and its result.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct ListedStep {
    /// The [`Lineage`] that it ran on.
    pub(crate) below: Digest,
    /// The digest of what it does, and of the files that it has read.
    pub(crate) content: Digest,
    /// Its recipe, if it reads other stages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) recipe: Option<Digest>,
    /// The diff ID of its layer, unless it has changed nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) layer: Option<Digest>,
    /// When it ran, in nanoseconds since 1970. With this, an image that is built from the cache gets the same ID.
    pub(crate) created: u64,
}

/// Identifies a base and the steps on top of it, with the very layers that they have made.
///
/// A command that runs again may give other files, so a listed layer fits only onto the lineage that it was made on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lineage(pub(crate) Digest);

impl Lineage {
    pub(crate) fn of_base(diff_ids: &[Digest]) -> Self {
        let diff_ids: Vec<&str> = diff_ids.iter().map(Digest::as_str).collect();
        Self(Digest::of(diff_ids.join(" ").as_bytes()))
    }

    /// This lineage with a step on top.
    pub(crate) fn with(&self, content: &Digest, layer: Option<&Digest>) -> Self {
        let layer = layer.map_or("empty", Digest::as_str);
        Self(Digest::of(format!("step {} {content} {layer}", self.0).as_bytes()))
    }
}

pub(crate) fn read(config: &ImageConfig) -> Result<Vec<ListedStep>> {
    let Some(list) = config.get(FIELD) else {
        return Err(Error::invalid(
            "it has no cache that this daemon can read: build it here with --cache-to or BUILDKIT_INLINE_CACHE=1",
        ));
    };
    Vec::deserialize(list).map_err(|error| Error::invalid(format!("its cache is invalid: {error}")))
}

/// Whether this is the config of a cache for a registry. That of a built image also has a history.
pub(crate) fn is_cache_only(config: &ImageConfig) -> bool {
    config.contains_key(FIELD) && !config.contains_key("history")
}

pub(crate) fn write(config: &mut ImageConfig, steps: &[ListedStep]) {
    let list: Value = json!(steps);
    config.insert(FIELD.to_owned(), list);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_and_layer_changes_the_lineage() {
        let [one, two] = [b"1", b"2"].map(|text| Digest::of(text));
        let base = Lineage::of_base(std::slice::from_ref(&one));
        let lineages = [
            Lineage::of_base(&[]),
            base.clone(),
            base.with(&one, None),
            base.with(&two, None),
            base.with(&one, Some(&one)),
            base.with(&one, Some(&two)),
            base.with(&one, None).with(&one, Some(&two)),
        ];
        for (index, lineage) in lineages.iter().enumerate() {
            assert!(!lineages[..index].contains(lineage), "{index}");
        }
    }

    #[test]
    fn a_list_is_read_as_it_was_written_or_refused() {
        let digest = Digest::of(b"");
        let step = ListedStep {
            below: digest.clone(),
            content: digest.clone(),
            recipe: None,
            layer: Some(digest),
            created: u64::MAX,
        };
        let mut config = ImageConfig::new();
        assert!(read(&config).expect_err("no list").to_string().contains("no cache"));
        write(&mut config, std::slice::from_ref(&step));
        assert_eq!(read(&config).expect("a list"), [step]);
        config[FIELD][0]["layer"] = json!("sha256:../../etc");
        assert!(read(&config).expect_err("no digest").to_string().contains("invalid"));
    }
}

//! Completes the history and the time of a built image. The same snapshots always give the same config.

use serde_json::{Value, json};
use swarm_docker_values::timestamp;
use swarm_dockerfile::ImageConfig;

use crate::portable::listing;

/// What BuildKit writes; tools recognise its images by it.
const COMMENT: &str = "buildkit.dockerfile.v0";

/// The fields that say how the base was committed.
const OF_COMMITS: [&str; 4] = ["comment", "container", "container_config", "docker_version"];

/// An instruction of the last stage, or of a stage below it.
pub(crate) struct Step<'a> {
    pub(crate) created_by: &'a str,
    /// When its snapshot was made, in nanoseconds, and whether that is empty.
    pub(crate) snapshot: Option<(u64, bool)>,
}

impl Step<'_> {
    fn has_layer(&self) -> bool {
        self.snapshot.is_some_and(|(_, is_empty)| !is_empty)
    }
}

/// Adds the steps to the base's history. `layers` counts those of the whole image. `epoch` replaces the times of the
/// steps, in seconds.
pub(crate) fn complete(
    mut config: ImageConfig,
    steps: Vec<Step<'_>>,
    layers: usize,
    epoch: Option<u64>,
) -> ImageConfig {
    config.retain(|name, _| !OF_COMMITS.contains(&name.as_str()));
    // The base's list of steps describes another image.
    config.remove(listing::FIELD);
    let mut history = match config.remove("history") {
        Some(Value::Array(entries)) => entries,
        _ => Vec::new(),
    };
    // Entries belong to layers by their order, and a base may lack them.
    let described = history.iter().filter(|entry| entry["empty_layer"] != true).count()
        + steps.iter().filter(|step| step.has_layer()).count();
    history.extend(std::iter::repeat_n(json!({}), layers.saturating_sub(described)));

    let fixed = epoch.map(|seconds| seconds.saturating_mul(1_000_000_000));
    let time =
        |step: &Step<'_>| fixed.or(step.snapshot.map(|(made, _)| made)).map(timestamp::format);
    let of_base = config.get("created").and_then(Value::as_str).map(str::to_owned);
    // A step without a snapshot gets the time of the step before it. At the start, it gets that of the first snapshot.
    let mut created = steps.iter().find_map(time).or(of_base);
    for step in &steps {
        created = time(step).or(created);
        let mut entry = json!({ "created_by": step.created_by, "comment": COMMENT });
        if let Some(created) = &created {
            entry["created"] = json!(created);
        }
        if !step.has_layer() {
            entry["empty_layer"] = json!(true);
        }
        history.push(entry);
    }
    config.extend(created.map(|created| ("created".to_owned(), json!(created))));
    config.insert("history".to_owned(), Value::Array(history));
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_layer_has_one_entry_and_times_come_from_snapshots() {
        const SECOND: u64 = 1_000_000_000;
        let steps = || {
            [None, Some((SECOND, false)), Some((2 * SECOND, true)), None]
                .map(|snapshot| Step { created_by: "x", snapshot })
                .into()
        };
        let config = complete(ImageConfig::new(), steps(), 3, None);
        let entries = config["history"].as_array().expect("a list");
        let empty: Vec<bool> = entries.iter().map(|entry| entry["empty_layer"] == true).collect();
        assert_eq!(empty, [false, false, true, false, true, true]);
        assert_eq!(entries[2]["created"], timestamp::format(SECOND));
        assert_eq!(config["created"], timestamp::format(2 * SECOND));
        let config = complete(ImageConfig::new(), steps(), 3, Some(7));
        assert_eq!(config["created"], timestamp::format(7 * SECOND));
    }
}

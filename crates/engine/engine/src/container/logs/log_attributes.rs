//! What `--log-opt labels=…`, `env=…` and `tag=…` add to each line of a container's log.
//!
//! Mirrors moby's `loggerutils` and `logger.Info`.

use std::collections::BTreeMap;

use regex::Regex;
use swarm_base::error::{Error, Result};
use swarm_log_drivers::{Options, Origin};

use super::log_choice;
use super::log_choice::JSON_FILE;
use crate::container::record::Record;

/// Longer attributes are left out of a log file, since its readers limit the length of lines.
const WRITTEN_BYTES_MAX: usize = 16 * 1024;

type Pairs = BTreeMap<String, String>;

/// Rejects patterns and tags that no container could use.
pub(super) fn check(options: &Options<'_>) -> Result<()> {
    for kind in ["labels", "env"] {
        select(options, kind, &Pairs::new())?;
    }
    // A container may have that label, or a longer name.
    let may_pass =
        |why: &str| why.contains("map has no entry") || why.contains("index out of range");
    match expand(options, &Origin::default(), &Pairs::new()) {
        Err(error) if may_pass(&error.to_string()) => Ok(()),
        other => other.map(drop),
    }
}

/// What the receivers of a container's log learn about it.
pub(super) fn origin(record: &Record) -> Result<Origin> {
    let (_, options) = log_choice::parts(record.host.log_config.as_ref());
    let labels: Pairs = record.config.labels.clone().into_iter().flatten().collect();
    let env = record.config.env.iter().flatten().filter_map(|variable| variable.split_once('='));
    let env: Pairs = env.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let mut attributes = select(&options, "labels", &labels)?;
    attributes.extend(select(&options, "env", &env)?);
    let origin = Origin {
        id: record.id.to_string(),
        name: record.name.clone(),
        image_id: record.image_id.clone(),
        image: record.image.clone(),
        command: record.args().join(" "),
        created: record.created.clone(),
        hostname: nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned(),
        tag: String::new(),
        attributes,
    };
    Ok(Origin { tag: expand(&options, &origin, &labels)?, ..origin })
}

/// The attributes of every line of a container's log (`docker logs --details`), as pairs of key and value.
pub(crate) fn attributes(record: &Record) -> Vec<(String, String)> {
    let (_, options) = log_choice::parts(record.host.log_config.as_ref());
    let keys = ["labels", "labels-regex", "env", "env-regex", "tag"];
    if keys.iter().all(|key| options.get(key).is_none()) {
        return Vec::new();
    }
    let Origin { mut attributes, tag, .. } = origin(record).unwrap_or_default();
    if options.get("tag").is_some() && !tag.is_empty() {
        attributes.insert("tag".to_owned(), tag);
    }
    attributes.into_iter().collect()
}

/// The attributes as `json-file` writes them into each line, for programs that read the file.
pub(crate) fn written(record: &Record) -> Option<String> {
    let is_public = log_choice::parts(record.host.log_config.as_ref()).0 == JSON_FILE;
    let all =
        is_public.then(|| Pairs::from_iter(attributes(record))).filter(|all| !all.is_empty())?;
    serde_json::to_string(&all).ok().filter(|text| text.len() <= WRITTEN_BYTES_MAX)
}

/// The pairs that the option `kind` names, and those that match the option `kind-regex`.
fn select(options: &Options<'_>, kind: &str, all: &Pairs) -> Result<Pairs> {
    let names = options.get(kind).unwrap_or_default();
    let pattern = options.read(&format!("{kind}-regex"), |text| Regex::new(text).ok())?;
    let is_wanted = |key: &str| {
        names.split(',').any(|name| name == key)
            || pattern.as_ref().is_some_and(|own| own.is_match(key))
    };
    let wanted = all.iter().filter(|(key, _)| !key.is_empty() && is_wanted(key));
    Ok(wanted.map(|(key, value)| (key.clone(), value.clone())).collect())
}

fn expand(options: &Options<'_>, origin: &Origin, labels: &Pairs) -> Result<String> {
    let short = |id: &str| format!("{:.12}", id.trim_start_matches("sha256:"));
    let id = short(&origin.id);
    let image_id = short(&origin.image_id);
    let name = format!("/{}", origin.name);
    let texts = [
        ("ID", id.as_str()),
        ("FullID", &origin.id),
        ("Name", &origin.name),
        ("ImageID", &image_id),
        ("ImageFullID", &origin.image_id),
        ("ImageName", &origin.image),
        ("DaemonName", "docker"),
        ("Hostname", &origin.hostname),
        ("Command", &origin.command),
        ("ContainerID", &origin.id),
        ("ContainerName", &name),
        ("ContainerImageID", &origin.image_id),
        ("ContainerImageName", &origin.image),
    ];
    let tag = options.get("tag").unwrap_or("{{.ID}}");
    swarm_template::expand_fields(tag, "*logger.Info", &texts, &[("ContainerLabels", labels)])
        .map_err(|error| Error::invalid(format!("invalid log opt tag={tag}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_templates_and_patterns_select_pairs() {
        let tag =
            r#"{{index (split .Name "e") 1 | upper}}/{{.ID}}/{{index .ContainerLabels "a.b"}}"#;
        let options = [("tag", tag), ("labels", "c,d"), ("labels-regex", "^a")];
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let options = Options(Some(&options));
        let labels = Pairs::from(["a.b", "ba", "c"].map(|key| (key.to_owned(), "1".to_owned())));
        let origin =
            Origin { id: "0123456789abcdef".into(), name: "web".into(), ..Origin::default() };
        check(&options).expect("valid options");
        assert_eq!(expand(&options, &origin, &labels).expect("a tag"), "B/0123456789ab/1");
        assert!(select(&options, "labels", &labels).expect("labels").keys().eq(["a.b", "c"]));
    }
}

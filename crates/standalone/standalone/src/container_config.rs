//! The options for Swarm in a container's configuration: constraints, affinities, whitelists, rescheduling and the
//! Swarm identifier. They come in environment variables (`constraint:region==us`) and labels, and are stored in labels.
//!
//! Mirrors docker/swarm's `cluster/config.go`.

use std::collections::BTreeMap;

use swarm_http::json::{self, Object};
use thiserror::Error;

/// The prefix of the labels.
const NAMESPACE: &str = "com.docker.swarm";
/// The label with the Swarm identifier, which a container keeps when it is recreated on another engine.
pub(crate) const ID_LABEL: &str = "com.docker.swarm.id";
/// The label of a container whose creation failed on other engines before: the number of attempts, including this one.
pub(crate) const ATTEMPT_LABEL: &str = "com.docker.swarm.attempt";

/// The kinds of options, each with its prefix in the environment and the suffix of its label.
const KINDS: [(&str, &str); 4] = [
    ("affinity", "affinities"),
    ("constraint", "constraints"),
    ("whitelist", "whitelists"),
    ("reschedule", "reschedule-policies"),
];

/// The options are invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum ConfigError {
    #[error("too many reschedule policies")]
    TooManyPolicies,
    #[error("invalid reschedule policy: {0}")]
    Policy(String),
    #[error("label {0} must hold a JSON array of strings: {1}")]
    Label(String, String),
    #[error("invalid JSON: {0}")]
    Body(#[from] json::Error),
}

/// Labels by name.
pub(crate) type Labels = BTreeMap<String, String>;

/// A container's options for Swarm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Wishes {
    pub(crate) affinities: Vec<String>,
    pub(crate) constraints: Vec<String>,
    pub(crate) whitelists: Vec<String>,
    pub(crate) reschedule: Vec<String>,
}

impl Wishes {
    /// Moves the options in the body of a create request from its environment to its labels.
    ///
    /// # Errors
    /// [`ConfigError`]. The body may have been changed in part by then.
    pub(crate) fn take(body: &mut Object) -> Result<Self, ConfigError> {
        let mut asked = Self::from_labels(&labels(body)?)?;
        let mut environment: Vec<String> = body.get("Env")?.unwrap_or_default();
        let given = environment.len();
        environment.retain(|variable| !asked.add(variable));
        if environment.len() < given {
            body.set("Env", &environment)?;
        }
        asked.check()?;
        asked.keep(body)?;
        Ok(asked)
    }

    /// Reads the options from a container's labels.
    ///
    /// # Errors
    /// [`ConfigError::Label`].
    pub(crate) fn from_labels(labels: &Labels) -> Result<Self, ConfigError> {
        let mut asked = Self::default();
        for (kind, end) in KINDS {
            let name = format!("{NAMESPACE}.{end}");
            let Some(text) = labels.get(&name) else { continue };
            let listed: Vec<String> = serde_json::from_str(&without_shell_escapes(text))
                .map_err(|error| ConfigError::Label(name, error.to_string()))?;
            asked.of_kind(kind).extend(listed.iter().map(|text| plain(text)));
        }
        Ok(asked)
    }

    /// Whether the container is recreated on another engine when its own is lost.
    pub(crate) fn is_rescheduled(&self) -> bool {
        self.reschedule == ["on-node-failure"]
    }

    /// Whether the container may run on one named engine only.
    pub(crate) fn names_node(&self) -> bool {
        let is_hard = |text: &String| {
            text.strip_prefix("node==").is_some_and(|value| !value.starts_with('~'))
        };
        self.constraints.iter().any(is_hard)
    }

    /// Writes all options to the labels in the body of a create request.
    ///
    /// # Errors
    /// [`ConfigError::Body`] if the existing labels are invalid.
    pub(crate) fn keep(&self, body: &mut Object) -> Result<(), ConfigError> {
        let lists = [&self.affinities, &self.constraints, &self.whitelists, &self.reschedule];
        let filled = KINDS.iter().zip(lists).filter(|(_, list)| !list.is_empty());
        let filled: Vec<_> = filled
            .map(|((_, end), list)| (format!("{NAMESPACE}.{end}"), serde_json::json!(list)))
            .collect();
        if filled.is_empty() {
            return Ok(());
        }
        let mut labels = labels(body)?;
        labels.extend(filled.into_iter().map(|(name, list)| (name, list.to_string())));
        Ok(body.set("Labels", &labels)?)
    }

    /// Adds the option in an environment variable. Returns whether the variable has one.
    pub(crate) fn add(&mut self, variable: &str) -> bool {
        let Some((kind, expression)) = variable.split_once(':') else { return false };
        if KINDS.iter().all(|(known, _)| *known != kind) {
            return false;
        }
        self.of_kind(kind).push(plain(expression));
        true
    }

    fn of_kind(&mut self, kind: &str) -> &mut Vec<String> {
        match kind {
            "affinity" => &mut self.affinities,
            "constraint" => &mut self.constraints,
            "whitelist" => &mut self.whitelists,
            _ => &mut self.reschedule,
        }
    }

    fn check(&self) -> Result<(), ConfigError> {
        match self.reschedule.as_slice() {
            [] => Ok(()),
            [policy] if policy == "off" || policy == "on-node-failure" => Ok(()),
            [policy] => Err(ConfigError::Policy(policy.clone())),
            _ => Err(ConfigError::TooManyPolicies),
        }
    }
}

/// Removes the backslashes that a shell requires before exclamation marks and leaves in place between quotes.
fn without_shell_escapes(json: &str) -> String {
    let mut plain = String::with_capacity(json.len());
    let mut characters = json.chars();
    while let Some(character) = characters.next() {
        match (character, characters.as_str().starts_with('!')) {
            ('\\', true) => {}
            // Copy the escaped character too, so that it is not taken for the start of another escape.
            ('\\', false) => plain.extend([character].into_iter().chain(characters.next())),
            _ => plain.push(character),
        }
    }
    plain
}

/// Normalises an expression whose operator the shell may have left as `\!=`. No key ends with a backslash.
fn plain(expression: &str) -> String {
    match expression.split_once("\\!=") {
        Some((key, value)) if !key.contains("==") => format!("{key}!={value}"),
        _ => expression.to_owned(),
    }
}

/// The labels in the body of a create request.
///
/// # Errors
/// [`json::Error`] if they are not strings.
pub(crate) fn labels(body: &Object) -> Result<Labels, json::Error> {
    Ok(body.get("Labels")?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn take(body: Value) -> (Result<Wishes, ConfigError>, Value) {
        let mut body = Object::of(&body).expect("an object");
        let asked = Wishes::take(&mut body);
        (asked, json!(body))
    }

    #[test]
    fn wishes_move_from_the_environment_into_labels() {
        let (asked, body) = take(json!({
            "Env": ["A=1", "constraint:region==us", "affinity:image==redis", "Constraint:x==y"],
            "Labels": {"com.docker.swarm.constraints": "[\"node==a\"]", "own": "1"},
        }));
        let asked = asked.expect("fine");
        assert_eq!(asked.constraints, ["node==a", "region==us"]);
        assert_eq!(asked.affinities, ["image==redis"]);
        assert!(asked.names_node() && !asked.is_rescheduled());
        let expect = json!({
            "Env": ["A=1", "Constraint:x==y"],
            "Labels": {
                "com.docker.swarm.constraints": "[\"node==a\",\"region==us\"]",
                "com.docker.swarm.affinities": "[\"image==redis\"]",
                "own": "1",
            },
        });
        assert_eq!(body, expect);
        let (none, body) = take(json!({"Env": ["A=1"]}));
        assert_eq!((none, body), (Ok(Wishes::default()), json!({"Env": ["A=1"]})));
        // Keys are matched case-insensitively, as in Docker.
        let (asked, body) =
            take(json!({"env": ["constraint:a==b"], "labels": null, "Image": null}));
        assert_eq!(asked.expect("fine").constraints, ["a==b"]);
        assert_eq!(body["Env"], json!([]));
    }

    #[test]
    fn what_a_shell_leaves_before_exclamation_marks_is_none_of_the_wish() {
        for (label, expect) in [
            (r#"["container\!=c1"]"#, Ok("container!=c1")),
            (r#"["container\\!=c1"]"#, Ok("container!=c1")),
            (r#"["node\!=a", "node!=\"b"]"#, Ok("node!=a node!=\"b")),
            (r#"["node==/\\w\!/"]"#, Ok(r"node==/\w!/")),
            (r#"["node==/a\\!=b/"]"#, Ok(r"node==/a\!=b/")),
            (r#"["container\?=c1"]"#, Err("invalid escape")),
            (r#"["container\"#, Err("EOF")),
        ] {
            let (asked, body) = take(json!({"Labels": {"com.docker.swarm.affinities": label}}));
            match expect {
                Ok(expect) => {
                    let asked = asked.expect(label);
                    assert_eq!(asked.affinities.join(" "), expect, "{label}");
                    let kept = body["Labels"]["com.docker.swarm.affinities"].as_str();
                    let kept: Vec<String> = serde_json::from_str(kept.expect("kept")).expect(label);
                    assert_eq!(kept, asked.affinities);
                }
                Err(expect) => {
                    let said = asked.expect_err(label).to_string();
                    assert!(said.contains(expect), "{label}: {said}");
                }
            }
        }
        let (asked, _) = take(json!({"Env": [r"constraint:node\!=a", r"affinity:image\!=~b"]}));
        let asked = asked.expect("fine");
        assert_eq!(
            (asked.constraints, asked.affinities),
            (vec!["node!=a".into()], vec!["image!=~b".into()])
        );
    }

    #[test]
    fn policies_and_labels_are_checked() {
        for (environment, expect) in [
            (vec!["reschedule:on-node-failure"], Ok(true)),
            (vec!["reschedule:off"], Ok(false)),
            (vec!["reschedule:false"], Err("invalid reschedule policy: false")),
            (vec!["reschedule:off", "reschedule:off"], Err("too many reschedule policies")),
        ] {
            let (asked, _) = take(json!({"Env": environment}));
            let said = asked.map(|asked| asked.is_rescheduled()).map_err(|error| error.to_string());
            assert_eq!(said, expect.map_err(str::to_owned));
        }
        let (asked, _) = take(json!({"Labels": {"com.docker.swarm.constraints": "node==a"}}));
        let said = asked.expect_err("no array").to_string();
        assert!(said.starts_with("label com.docker.swarm.constraints must hold"), "{said}");
        let (asked, _) = take(json!({"Env": "constraint:a==b"}));
        let said = asked.expect_err("no list").to_string();
        assert_eq!(said, "invalid JSON: invalid type: string, expected a sequence (at Env)");
    }
}

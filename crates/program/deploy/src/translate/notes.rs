//! Collects what the user must know, so that one run names every obstacle.

use serde_json::Value;
use swarm_base::log::shown;

use crate::LINE_CHARS_MAX;
use crate::project::Keys;

/// The reasons why a project can't be deployed.
#[derive(Debug, thiserror::Error)]
#[error("nothing was changed, because the project can't run as it is:\n  {}", .0.join("\n  "))]
pub(crate) struct Refused(Vec<String>);

#[derive(Default)]
pub(super) struct Notes {
    warnings: Vec<String>,
    refusals: Vec<String>,
}

/// What happens to the keys of an object that need no translation. A key that is in no list is refused.
#[derive(Default)]
pub(super) struct Sieve {
    /// They mean the same in a stack file.
    pub(super) kept: &'static [&'static str],
    /// They have had their effect, or have none with `docker compose up --detach` either.
    pub(super) spent: &'static [&'static str],
    /// The program works without them, so they get a warning.
    pub(super) dispensable: &'static [&'static str],
}

impl Notes {
    pub(super) fn warn(&mut self, path: &str, text: impl AsRef<str>) {
        add(&mut self.warnings, path, text.as_ref());
    }

    pub(super) fn refuse(&mut self, path: &str, text: impl AsRef<str>) {
        add(&mut self.refusals, path, text.as_ref());
    }

    pub(super) fn ignore(&mut self, path: &str) {
        self.warn(path, "this is ignored, since a stack has no such setting");
    }

    /// Returns an object with the keys that are kept.
    pub(super) fn sift(&mut self, path: &str, keys: &Keys, sieve: Sieve) -> Value {
        let mut kept = Keys::new();
        for (key, value) in
            keys.iter().filter(|(key, value)| !key.starts_with("x-") && !value.is_null())
        {
            match key.as_str() {
                key if sieve.kept.contains(&key) => {
                    drop(kept.insert(key.to_owned(), value.clone()))
                }
                key if sieve.spent.contains(&key) => {}
                key if sieve.dispensable.contains(&key) => self.ignore(&format!("{path}.{key}")),
                key => self.refuse(
                    &format!("{path}.{key}"),
                    format!("a stack has no such setting; {}", advice(key)),
                ),
            }
        }
        kept.into()
    }

    /// Returns the warnings.
    pub(super) fn finish(self) -> Result<Vec<String>, Refused> {
        if self.refusals.is_empty() { Ok(self.warnings) } else { Err(Refused(self.refusals)) }
    }
}

fn add(notes: &mut Vec<String>, path: &str, text: &str) {
    let note = shown(&format!("{path}: {text}"), LINE_CHARS_MAX);
    if !notes.contains(&note) {
        notes.push(note);
    }
}

fn advice(key: &str) -> &'static str {
    match key {
        "ipv6_address" => "each task gets a new address, so let others use the service's name",
        "external_links" => "share an external overlay network with the other service",
        "post_start" | "pre_stop" => "put the command into the entrypoint",
        _ => "remove the key if the program works without it",
    }
}

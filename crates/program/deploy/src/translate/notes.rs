//! Collects what the user must know, so that one run names every obstacle.

use swarm_base::log::shown;

use crate::LINE_CHARS_MAX;

/// The reasons why a project can't be deployed.
#[derive(Debug, thiserror::Error)]
#[error("nothing was changed, because the project can't run as it is:\n  {}", .0.join("\n  "))]
pub(crate) struct Refused(Vec<String>);

#[derive(Default)]
pub(super) struct Notes {
    warnings: Vec<String>,
    refusals: Vec<String>,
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

    pub(super) fn refuse_key(&mut self, path: &str, advice: &str) {
        self.refuse(path, format!("a stack has no such setting; {advice}"));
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

//! One thing that is wrong with a swarm.

use serde::Serialize;

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Finding {
    pub(crate) severity: Severity,
    pub(crate) kind: Kind,
    /// The name of the node, service or network; empty for the whole swarm.
    pub(crate) subject: String,
    pub(crate) problem: String,
    pub(crate) reason: String,
    pub(crate) remedies: Vec<Remedy>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Severity {
    /// Something is out of service, or data or the quorum is at stake.
    Critical,
    Warning,
}

/// Causes come before their usual effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    Unavailable,
    Quorum,
    ManagerWarning,
    Certificate,
    NodeDown,
    DiskFull,
    SubnetFull,
    UpdatePaused,
    UpdateStuck,
    WaitingForData,
    EmptyVolume,
    TasksFailing,
    TasksWaiting,
    TasksNotReady,
    NoTasks,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Remedy {
    pub(crate) purpose: String,
    pub(crate) command: String,
}

impl Finding {
    pub(crate) fn new(kind: Kind, subject: &str, problem: impl Into<String>) -> Self {
        Self {
            severity: Severity::Warning,
            kind,
            subject: subject.to_owned(),
            problem: problem.into(),
            reason: String::new(),
            remedies: Vec::new(),
        }
    }

    pub(crate) fn critical(self) -> Self {
        Self { severity: Severity::Critical, ..self }
    }

    pub(crate) fn critical_if(self, is_critical: bool) -> Self {
        if is_critical { self.critical() } else { self }
    }

    pub(crate) fn because(self, reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), ..self }
    }

    pub(crate) fn remedy(mut self, purpose: impl Into<String>, command: impl Into<String>) -> Self {
        self.remedies.push(Remedy { purpose: purpose.into(), command: command.into() });
        self
    }
}

/// A name as one word for a shell, since people paste the commands.
pub(crate) fn quoted(name: &str) -> String {
    if name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it)) {
        name.to_owned()
    } else {
        format!("'{}'", name.replace('\'', r"'\''"))
    }
}

/// A number with its noun: `1 task`, `2 tasks`.
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

//! Labels, and the error for an invalid one.

use std::collections::HashMap;

/// A service's labels, by name.
pub(crate) type Labels = HashMap<String, String>;

/// An invalid label.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("label {name}={value:?}: {problem}")]
pub struct OptionError {
    /// The label's name.
    pub name: String,
    /// Its value.
    pub value: String,
    /// What is wrong, and which values are valid.
    pub problem: String,
}

impl OptionError {
    pub(super) fn new(name: &str, value: &str, problem: impl Into<String>) -> Self {
        Self { name: name.to_owned(), value: value.to_owned(), problem: problem.into() }
    }
}

//! Parses JSON as Docker does: keys match in any letter case, the last of two equal keys wins, `null` counts as absent,
//! and unknown fields are ignored.
//!
//! Docker's decoder is Go's `encoding/json`. No tree is built: [`from_text`] parses straight into the requested type,
//! and [`Object`] keeps the text of fields that are not read. [`check`] limits the memory that a text can take before
//! it is parsed.

mod check;
mod fields;
mod object;

use std::fmt;

use serde::de::DeserializeOwned;

pub use check::{Checked, DEPTH_MAX, ENTRIES_MAX, check};
pub use object::Object;

/// Why a text could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Error {
    message: String,
    /// The path of the invalid field, such as `HostConfig.Memory`; empty if the error concerns the whole text.
    path: String,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match self.path.as_str() {
            "" => Ok(()),
            path => write!(f, " (at {path})"),
        }
    }
}

impl Error {
    fn new(message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), path: String::new() }
    }

    /// The path of the invalid field, such as `HostConfig.Mounts[0].Type`; empty if the error concerns the whole text.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The invalid value, if the field accepts only certain words.
    pub fn unknown_word(&self) -> Option<&str> {
        let rest = self.message.strip_prefix("unknown variant `")?;
        rest.split_once("`, expected").map(|(word, _)| word)
    }

    /// Adds the name of the enclosing field or entry to the path.
    fn within(mut self, name: &str) -> Self {
        self.path = match self.path.as_str() {
            "" => name.to_owned(),
            path if path.starts_with('[') => format!("{name}{path}"),
            path => format!("{name}.{path}"),
        };
        self
    }
}

impl serde::de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::new(message)
    }
}

/// Parses a text that passed [`check`].
///
/// # Errors
/// [`Error`], which names the field.
pub fn from_text<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    let text = text.trim_ascii();
    fields::validate(text)?;
    T::deserialize(fields::Text::new(text))
}

/// Checks and parses a body.
///
/// # Errors
/// [`Error`], which names the field unless it concerns the whole text.
pub fn from_bytes<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    from_text(check(bytes)?.text)
}

#[cfg(test)]
mod tests;

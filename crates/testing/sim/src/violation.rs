//! What a check of the simulation has found.

use std::fmt;

/// A broken invariant, described for the reader of a failed run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Violation(String);

/// Makes a [`Violation`] from the arguments of `format!`.
macro_rules! violation {
    ($($argument:tt)*) => { $crate::violation::Violation::from(format!($($argument)*).as_str()) };
}
pub(crate) use violation;

impl From<&str> for Violation {
    fn from(description: &str) -> Self {
        Self(description.to_owned())
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

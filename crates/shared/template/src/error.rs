//! Why a text could not be expanded, in Go's wording.

/// Why a text could not be expanded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The template is malformed.
    #[error("template: expansion:{line}: {what}")]
    Parse {
        /// Line in the text, from 1.
        line: usize,
        /// What is wrong, in Go's wording.
        what: String,
    },
    /// The template refers to something that does not exist, or a function call failed.
    #[error("template: expansion:{line}:{column}: executing \"expansion\" at <{node}>: {what}")]
    Execute {
        /// Line in the text, from 1.
        line: usize,
        /// Byte offset in the line, from 0.
        column: usize,
        /// The part of the template.
        node: String,
        /// What is wrong, in Go's wording.
        what: String,
    },
    /// A part of a specification could not be expanded.
    #[error("{what}: {cause}")]
    Part {
        /// Which part.
        what: String,
        /// Why.
        cause: Box<Error>,
    },
}

impl Error {
    /// Adds the part of the specification that the error is about.
    pub(crate) fn of(self, what: impl Into<String>) -> Self {
        Self::Part { what: what.into(), cause: Box::new(self) }
    }
}

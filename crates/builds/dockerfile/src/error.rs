//! Why a Dockerfile is refused, and where.

use crate::graph::Lines;

/// A known word is suggested if it is at most this many edits away, as in BuildKit.
const TYPOS_MAX: usize = 2;
/// Longer words get no suggestion, since comparing takes quadratic time.
const SUGGESTION_BYTES_MAX: usize = 64;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// A mistake in a Dockerfile, or in a list of patterns.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The cause.
    pub message: String,
    /// The lines of the instruction.
    pub lines: Option<Lines>,
}

impl Error {
    pub(crate) fn new(message: impl ToString) -> Self {
        Self { message: message.to_string(), lines: None }
    }

    /// Sets the lines.
    pub(crate) fn at(self, lines: &Lines) -> Self {
        Self { lines: Some(lines.clone()), ..self }
    }

    /// Sets the lines, and names the first one in the message.
    pub(crate) fn in_syntax_at(self, lines: &Lines) -> Self {
        Self::new(format!("dockerfile parse error on line {}: {self}", lines.start())).at(lines)
    }

    /// Adds the known word that is closest to `word`, if one is close.
    pub(crate) fn suggest<T: AsRef<str>>(
        mut self,
        word: &str,
        known: impl IntoIterator<Item = T>,
    ) -> Self {
        if word.len() > SUGGESTION_BYTES_MAX {
            return self;
        }
        let distances = known.into_iter().map(|it| (strsim::levenshtein(word, it.as_ref()), it));
        if let Some((1..=TYPOS_MAX, closest)) = distances.min_by_key(|(distance, _)| *distance) {
            self.message += &format!(" (did you mean {}?)", closest.as_ref());
        }
        self
    }
}

/// Fails with a message.
pub(crate) fn refuse<T>(message: impl ToString) -> Result<T> {
    Err(Error::new(message))
}

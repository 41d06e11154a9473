//! Errors of requests to an engine.

use http::StatusCode;
use serde_json::Value;
use thiserror::Error;

/// Maximum length of an engine's error message; the rest is cut off.
const WORDS_MAX: usize = 4096;

/// Why an engine did not do what it was asked.
#[derive(Debug, Clone, Error)]
pub(crate) enum EngineError {
    /// The engine can't be reached.
    #[error(
        "Cannot connect to the Docker daemon at tcp://{addr}. Is the docker daemon running? ({problem})"
    )]
    Unreachable {
        /// `host:port`
        addr: String,
        /// The underlying error.
        problem: String,
    },
    /// The connection broke after it was made. The request may have taken effect, and the client may be at fault.
    #[error("error during connect: the connection to tcp://{addr} broke: {problem}")]
    Broken {
        /// `host:port`
        addr: String,
        /// The underlying error.
        problem: String,
    },
    /// This machine lacks the resources to connect to anything, such as file descriptors.
    #[error("cannot connect to tcp://{addr}: {problem}")]
    NoMeans {
        /// `host:port`
        addr: String,
        /// The underlying error.
        problem: String,
    },
    /// The engine does not answer in time.
    #[error("the docker engine at {addr} does not answer")]
    Silent {
        /// `host:port`
        addr: String,
    },
    /// The engine answered with an error.
    #[error("{message}")]
    Refused {
        /// The status of the answer.
        status: StatusCode,
        /// The engine's message.
        message: String,
    },
    /// The engine does not have the image and could not pull it.
    #[error("{message}")]
    NotPulled {
        /// The engine's message.
        message: String,
    },
    /// Another engine now answers at the address.
    #[error("Engine (ID: {old}, Addr: {addr}) shows up with another ID:{new}.")]
    Replaced {
        /// `host:port`
        addr: String,
        /// The identifier of the previous engine.
        old: String,
        /// The identifier of the new engine.
        new: String,
    },
    /// The manager was the primary when the request began, but no longer is.
    #[error("No elected primary cluster manager: this one is not the primary any more")]
    NotPrimary,
    /// The engine gave an answer that makes no sense.
    #[error("the docker engine at {addr} gave an answer that makes no sense: {problem}")]
    Nonsense {
        /// `host:port`
        addr: String,
        /// What is wrong with the answer.
        problem: String,
    },
}

impl EngineError {
    /// Whether the engine itself is lost. Otherwise the request may be at fault.
    pub(crate) fn is_loss(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Silent { .. })
    }

    /// Whether another engine may succeed where this one failed.
    pub(crate) fn is_connection(&self) -> bool {
        self.is_loss() || matches!(self, Self::Broken { .. })
    }

    /// Whether the request may have taken effect, or may still do so.
    pub(crate) fn is_uncertain(&self) -> bool {
        matches!(self, Self::Broken { .. } | Self::Silent { .. })
    }

    /// Whether the requested object does not exist.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: StatusCode::NOT_FOUND, .. } | Self::NotPulled { .. })
    }
}

/// The message in the body of an error answer.
pub(super) fn message(bytes: &[u8]) -> String {
    let json: Option<Value> = serde_json::from_slice(bytes).ok();
    let message = json.as_ref().and_then(|json| json.get("message")?.as_str());
    let words = message.map_or_else(|| String::from_utf8_lossy(bytes).into_owned(), str::to_owned);
    words.trim().chars().take(WORDS_MAX).collect()
}

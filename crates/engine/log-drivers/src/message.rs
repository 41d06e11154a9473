//! What every driver gets: the lines of a container, and its description.

use std::collections::BTreeMap;
use std::io;

use serde::{Deserialize, Serialize};

/// How the error begins if a sink can't be opened.
pub const OPEN_FAILED: &str = "failed to initialize logging driver";

/// The limits for the lines that wait for a receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Buffer {
    /// The most bytes that may wait.
    pub bytes_max: u64,
    /// The most lines that may wait.
    pub lines_max: u64,
}

/// What receivers learn about the container.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Origin {
    /// The container's ID.
    pub id: String,
    /// The container's name.
    pub name: String,
    /// The ID of its image.
    pub image_id: String,
    /// Its image, as the user named it.
    pub image: String,
    /// Its program and arguments.
    pub command: String,
    /// RFC 3339.
    pub created: String,
    /// The name of the node.
    pub hostname: String,
    /// The expanded option `tag`.
    pub tag: String,
    /// The labels and environment variables that the options select.
    pub attributes: BTreeMap<String, String>,
}

/// One line of output, or a piece of a long one.
#[derive(Debug, Clone, Default)]
pub struct Message {
    /// Whether it comes from standard error.
    pub is_stderr: bool,
    /// Nanoseconds since the epoch.
    pub nanos: u64,
    /// Without the newline.
    pub line: Vec<u8>,
    /// Set if it is only a part of a line.
    pub partial: Option<Partial>,
}

/// The place of a piece in its line.
#[derive(Debug, Clone)]
pub struct Partial {
    /// The same for all pieces of a line.
    pub id: String,
    /// Starts at 1.
    pub ordinal: u64,
    /// Whether the line ends with this part.
    pub is_last: bool,
}

/// The way to a receiver.
pub trait Sink {
    /// Sends a message, and may wait for the receiver. After an error the message is lost.
    fn send(&mut self, message: &Message) -> io::Result<()>;
}

impl Message {
    /// Syslog's severity, which GELF and the journal use too: `err` or `info`.
    pub(crate) fn severity(&self) -> u8 {
        if self.is_stderr { 3 } else { 6 }
    }
}

/// A random ID of 64 hexadecimal digits.
pub fn random_id() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

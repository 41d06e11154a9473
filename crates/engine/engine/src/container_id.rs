//! A container's ID.

use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_docker_values::digest::is_lower_hex;

/// A container's full ID: 64 hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ContainerId(pub(crate) String);

impl ContainerId {
    /// Generates a random ID. Like Docker's, its short form never reads as a decimal number.
    pub(crate) fn random() -> Self {
        loop {
            let id = hex::encode(rand::random::<[u8; 32]>());
            if !id[..12].bytes().all(|b| b.is_ascii_digit()) {
                return Self(id);
            }
        }
    }

    /// The ID that is the name of a container's directory; `None` if the name is not an ID.
    pub fn of_directory(directory: &Path) -> Option<Self> {
        let name = directory.file_name()?.to_str()?;
        (name.len() == 64 && is_lower_hex(name)).then(|| Self(name.to_owned()))
    }

    /// The 64 digits.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The first 12 digits.
    pub fn short(&self) -> &str {
        self.0.get(..12).unwrap_or(&self.0)
    }
}

impl std::fmt::Display for ContainerId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

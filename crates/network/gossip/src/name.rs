//! The name of a member.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How the names of our members begin. Those of stock engines are hexadecimal numbers.
const OWN_PREFIX: &str = "swarm-";

/// What a member calls itself. It has nothing to do with the node's ID: a stock engine draws a new name at each start.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MemberName(pub(crate) String);

impl MemberName {
    /// A new name for one of our members.
    pub fn of_random(bytes: [u8; 6]) -> Self {
        Self(format!("{OWN_PREFIX}{}", hex::encode(bytes)))
    }

    /// Whether the member is one of our nodes.
    pub fn is_ours(&self) -> bool {
        self.0.starts_with(OWN_PREFIX)
    }
}

impl fmt::Display for MemberName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

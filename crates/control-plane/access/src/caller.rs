//! The callers of the API.

use std::fmt;
use std::str::FromStr;

use swarm_proto::id::NodeId;

use crate::{Grant, InvalidSetting};

/// What a user may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Lists and inspects objects without their confidential values, and reads events and logs. A [`Grant`] may
    /// limit that to some stacks.
    Viewer,
    /// Deploys and runs the stacks of a [`Grant`], and sees no others.
    Deployer,
    /// May do everything.
    Admin,
}

impl Role {
    /// The role's name in commands and records.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Deployer => "deployer",
            Self::Admin => "admin",
        }
    }
}

impl FromStr for Role {
    type Err = InvalidSetting;

    fn from_str(text: &str) -> Result<Self, InvalidSetting> {
        let mut roles = [Self::Viewer, Self::Deployer, Self::Admin].into_iter();
        roles.find(|role| role.as_str() == text).ok_or(InvalidSetting::Role)
    }
}

/// Who sends a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// A client of the sockets in `--host`, which give root's rights.
    Root,
    /// A user of the swarm.
    User {
        /// The user's name.
        name: String,
        /// The user's role.
        role: Role,
        /// Empty for an admin, and for a viewer of the whole swarm.
        grant: Grant,
    },
    /// A task on this node's read-only socket.
    Task,
    /// A worker that passes on the request of such a task.
    Node(NodeId),
}

/// The caller's name in the audit log. No user's name has parentheses.
impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => f.write_str("(root)"),
            Self::User { name, .. } => f.write_str(name),
            Self::Task => f.write_str("(task)"),
            Self::Node(id) => write!(f, "(node {id})"),
        }
    }
}

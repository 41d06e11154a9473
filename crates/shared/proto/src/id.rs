//! SwarmKit's identifiers: 25 characters of base 36, from 128 random bits.
//!
//! Mirrors SwarmKit's package `identity`. Crates without I/O get their identifiers from an [`IdSource`] that is passed
//! in; only drivers call [`new_id`].
//!
//! Messages carry identifiers as strings. Code that holds those of several kinds gives each kind its own type, so that
//! the compiler finds a mix-up. Methods such as `Task::node_id` return a field with that type.

use std::borrow::Borrow;
use std::fmt::{self, Write as _};
use std::ops::Deref;

use serde::{Deserialize, Serialize};

/// How many characters an identifier has.
pub const ID_LENGTH: usize = 25;

/// A source of new identifiers; the simulation passes in a seeded one.
pub type IdSource = Box<dyn FnMut() -> String + Send>;

macro_rules! identifiers {
    ($($(#[$doc:meta])* $name:ident;)*) => {
        $($(#[$doc])*
        #[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(String);

        impl $name {
            /// The identifier as messages carry it.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl Deref for $name {
            type Target = str;

            fn deref(&self) -> &str {
                &self.0
            }
        }

        // For look-ups in maps. Comparison and hash are those of the string.
        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        // For look-ups by the fields of messages.
        impl Borrow<String> for $name {
            fn borrow(&self) -> &String {
                &self.0
            }
        }

        impl PartialEq<String> for $name {
            fn eq(&self, other: &String) -> bool {
                self.0 == *other
            }
        }

        impl PartialEq<$name> for String {
            fn eq(&self, other: &$name) -> bool {
                *self == other.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<String> for $name {
            fn from(id: String) -> Self {
                Self(id)
            }
        }

        impl From<&str> for $name {
            fn from(id: &str) -> Self {
                Self(id.to_owned())
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> Self {
                id.0
            }
        })*
    };
}

identifiers! {
    /// Identifies a config.
    ConfigId;
    /// Identifies a container. Unlike the swarm's identifiers, it has 64 hexadecimal digits.
    ContainerId;
    /// Identifies an engine outside swarm mode.
    EngineId;
    /// Identifies an image. It is the digest of the image's config.
    ImageId;
    /// Identifies a network.
    NetworkId;
    /// Identifies a node.
    NodeId;
    /// Identifies a secret.
    SecretId;
    /// Identifies a service.
    ServiceId;
    /// Identifies a node's session with the dispatcher.
    SessionId;
    /// Identifies a subscription to the logs of tasks.
    SubscriptionId;
    /// Identifies a task.
    TaskId;
    /// Identifies a stream that the leader has offered to a node.
    TunnelId;
    /// Identifies a cluster volume in the swarm. The field `VolumeAssignment::volume_id` has the plugin's ID instead.
    VolumeId;
}

macro_rules! accessors {
    ($($message:ident.$field:ident as $method:ident: $id:ident;)*) => {
        $(impl crate::v1::$message {
            #[doc = concat!("A copy of the field `", stringify!($field), "`, with its type.")]
            pub fn $method(&self) -> $id {
                $id(self.$field.clone())
            }
        })*
    };
}

accessors! {
    Config.id as config_id: ConfigId;
    Network.id as network_id: NetworkId;
    Node.id as node_id: NodeId;
    Secret.id as secret_id: SecretId;
    Service.id as service_id: ServiceId;
    Task.id as task_id: TaskId;
    Task.node_id as node_id: NodeId;
    Task.service_id as service_id: ServiceId;
    Volume.id as volume_id: VolumeId;
}

/// A new random identifier.
///
/// # Panics
/// If the kernel's random source cannot be read: identifiers would not be unique.
pub fn new_id() -> String {
    format_id(rand::random())
}

/// Formats 128 bits as an identifier. The top bit is cleared, which keeps the length at 25 characters.
pub fn format_id(bits: u128) -> String {
    let mut rest = bits >> 1;
    let mut digits = [b'0'; ID_LENGTH];
    for digit in digits.iter_mut().rev() {
        *digit = char::from_digit((rest % 36) as u32, 36).map_or(b'0', |c| c as u8);
        rest /= 36;
    }
    let mut text = String::with_capacity(ID_LENGTH);
    for digit in digits {
        // Writing to a string cannot fail.
        let _ = text.write_char(char::from(digit));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_to_fixed_length() {
        for (bits, expect) in [
            (0, "0000000000000000000000000"),
            (72, "0000000000000000000000010"),
            (u128::MAX, "7ksyyizzkutudzbv8aqztecjj"),
        ] {
            assert_eq!(format_id(bits), expect);
        }
    }

    #[test]
    fn new_ids_differ() {
        assert_ne!(new_id(), new_id());
        assert_eq!(new_id().len(), ID_LENGTH);
    }
}

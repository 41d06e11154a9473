//! A member of the gossip through which stock Docker Engines tell each other what runs on overlay networks.
//!
//! Pure: the time, a seed and the bytes that arrive are arguments, and [`Member::take_output`] returns what to send. The
//! protocols are those of HashiCorp's memberlist and of libnetwork's NetworkDB.
//!
//! | modules | what they do |
//! |---|---|
//! | `keyring` | encrypts packets and streams |
//! | `memberlist`, `networkdb` | encode and decode the messages of the two protocols |
//! | `endpoint` | converts between an [`Endpoint`] and its two records |
//! | `roster` | merges what is said about members |
//! | `database` | merges what is said about members' networks and records |
//! | `rumours` | repeats news for a few rounds |
//! | `member` | answers messages, probes other members, and exchanges whole tables with them |
//!
//! # Invariants
//!
//! - A member publishes only its own records, and no message changes what it publishes.
//! - The value of a record never changes, except to disable it. A stock engine would keep both values.
//! - A deletion carries the record's value, since a stock engine undoes what that value says.
//! - Another member's record counts only while that member lives and is on the record's network.

mod database;
mod endpoint;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod keyring;
mod member;
mod memberlist;
mod name;
mod networkdb;
mod roster;
mod rumours;

pub use endpoint::{Endpoint, Listing, Port, Service};
pub use error::Error;
pub use keyring::{Key, Keyring, STREAM_HEADER_BYTES, stream_body_bytes};
pub use member::{Config, Member, Output};
pub use name::MemberName;

/// The port of the gossip, for TCP and UDP. Stock engines can't use another.
pub const PORT: u16 = 7946;

/// The longest message, before or after decompression. Stock engines accept no longer stream.
pub const MESSAGE_BYTES_MAX: usize = 20 << 20;

/// The result of reading a message.
pub type Result<T> = std::result::Result<T, Error>;

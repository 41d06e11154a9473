//! Docker's syntax for what users type and read: image references, digests, filters, signals, sizes and times.
//!
//! The engine, the API and standalone Swarm share it, so that neither API depends on the engine.

pub mod copy;
pub mod digest;
mod error;
pub mod expressions;
pub mod filter;
pub mod filter_keys;
mod grammar;
mod human_duration;
pub mod pattern;
pub mod reference;
mod service_image;
pub mod signal;
mod size;
pub mod timestamp;

pub use error::Error;
pub use human_duration::human_duration;
pub use service_image::is_service_image;
pub use size::{format_size, parse_size, unit_bytes};

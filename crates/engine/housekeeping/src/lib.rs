//! Looks after the disk of the data root: removes what is worth least when room is short, and reports what takes the rest.
//!
//! | modules | what they do |
//! |---|---|
//! | `housekeeper` | measures the disk, and drives the others |
//! | `cleanup` | removes build cache, containers of ended tasks and fetched images, in that order |
//! | `level`, `forecast` | pure: say how full the disk is, and when it will be full |
//! | `reporter`, `survey` | decide when the managers get a new report, and find what takes the room |
//!
//! # Invariants
//!
//! - No running container, no named volume, and no container of a user is removed. An image of a user is removed only
//!   under the setting `keep-builds`.
//! - While the disk has room, the only work is one `statvfs` at each interval.
//! - Directories are walked by one thread, for about 2% of the time at most, and never for a request.

mod cleanup;
mod forecast;
mod housekeeper;
mod level;
mod reporter;
mod survey;

pub use cleanup::{BuildCache, Expendable};
pub use housekeeper::Housekeeper;

//! The rules for a task on its node, which managers must know too: its [`lifecycle`], the [`labels`] that change
//! how it runs, and the [`image`] that it needs.
//!
//! Pure: no I/O, no clock.

pub mod image;
pub mod labels;
pub mod lifecycle;

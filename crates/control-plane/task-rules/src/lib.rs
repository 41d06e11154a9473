//! The rules for a task on which managers and nodes must agree: its [`lifecycle`] on a node, the [`labels`] that change
//! how it runs, and the [`image`] that it needs.
//!
//! Pure: no I/O, no clock.

pub mod image;
pub mod labels;
pub mod lifecycle;

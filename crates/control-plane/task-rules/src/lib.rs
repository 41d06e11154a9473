//! The rules for a task on its node, which managers must know too: its [`lifecycle`], the [`labels`] that change
//! how it runs, the [`image`] that it needs, its [`placement`], and its [`endpoints`] on overlay networks. [`level`]
//! has the rules for a swarm whose managers differ in what they can do.
//!
//! Pure: no I/O, no clock.

pub mod confinement;
pub mod dashboard;
pub mod endpoints;
pub mod image;
pub mod labels;
pub mod level;
pub mod lifecycle;
pub mod one_off;
pub mod placement;
pub mod proxy;
pub mod reason;

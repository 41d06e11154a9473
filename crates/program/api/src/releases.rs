//! The releases of stacks. The leader carries them out; this manager prepares them.
//!
//! `deployment` and `rollback` each make a `draft`, `images` chooses a deployment's images, and `data` adds what the
//! leader needs to place volumes. A deployer's draft is judged before it goes to the leader.

mod data;
mod deployment;
pub(crate) mod draft;
mod handlers;
mod images;
mod rollback;
mod routes;
mod survey;

pub(crate) use routes::routes;

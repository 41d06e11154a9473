//! The operations that only read containers: `docker inspect`, `diff`, `stats` and `top`, and the load of a task.

mod changes;
mod dead_sockets;
pub(crate) mod inspect;
mod stats;
mod top;
pub(crate) mod usage;

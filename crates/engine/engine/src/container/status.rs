//! The operations that only read containers: `docker inspect`, `ps`, `stats` and `top`, and the load of a task.

pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod list_entry;
pub(crate) mod list_json;
pub(crate) mod selection;
mod stats;
mod top;
pub(crate) mod usage;

//! The swarm's services: `/services`.

mod handlers;
pub(crate) mod logs;
mod missing_lookup;
mod networks;
mod order;
mod pin;
mod resumption;
mod routes;
mod subscription;
mod time_order;
mod versions;

pub(crate) use routes::routes;

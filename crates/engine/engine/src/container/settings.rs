//! What a container asks for: checks the request, and fills in what it leaves open.

mod cpuset;
pub(crate) mod dns_settings;
pub(crate) mod effective;
pub(crate) mod names;
pub(crate) mod security;
pub(crate) mod unsupported_limits;
pub(crate) mod validate;

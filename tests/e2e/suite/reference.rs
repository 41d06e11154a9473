//! The API and the daemon's settings, and the documents that describe the product.

mod api_details;
mod compose;
mod daemon_json;
pub(crate) mod docker_py;
pub(crate) mod documents;
mod guide;
mod like_docker;
mod structure;

//! What containers, images, plugins, clients and other users must not be able to do.

mod confinement;
mod deployers;
mod guards;
mod isolation;
mod other_users;
mod read_only_socket;
mod request_bodies;
mod users;

//! A manager's part of access control. The crate `access` has the decisions.

mod contact;
mod door;
mod records;
mod users;

pub(crate) use door::{Door, Keeper};
pub(crate) use records::Records;
pub(crate) use users::Users;

//! Building, storing and distributing images.

mod build_clients;
mod build_faults;
mod choice;
mod dockerfiles;
mod faults;
mod order;
mod pull_before_stop;
pub(crate) mod registry;
pub(crate) mod sharing;
mod stock_engines;
mod transfer;
mod transfer_faults;

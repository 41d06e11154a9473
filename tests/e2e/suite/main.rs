//! End-to-end tests: the stock `docker` command line with real daemons, each on its own host.
//!
//! Each test creates its own lab, so tests can run in parallel. Tests wait for states, not for fixed times. A test that
//! can't run prints the reason; with `CI=true` it fails instead. Unit tests are in the crates, next to the code.
//!
//! The modules follow the parts of the user guide.

mod containers;
mod images;
mod networks;
mod operations;
mod reference;
mod security;
mod services;
mod standalone;
mod start;
mod storage;
mod support;

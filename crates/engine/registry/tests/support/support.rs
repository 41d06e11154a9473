//! Helpers for the tests of registries: a real one, two stand-ins, and the helpers of the image store's tests.
#![allow(dead_code, reason = "every test binary uses its own part")]

pub(crate) mod fake_registry;
// These helpers are the reason for the dependency on rustix.
#[path = "../../../image/tests/support/support.rs"]
mod images;
pub(crate) mod registry;
pub(crate) mod scripted_registry;

pub(crate) use images::*;

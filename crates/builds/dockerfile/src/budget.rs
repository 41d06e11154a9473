//! Bounds the time and memory of a plan.
//!
//! A short Dockerfile can ask for much: each `ENV` can double a value, and each `RUN` holds all variables.

use std::cell::Cell;

use crate::error::{Result, refuse};

/// The bytes that one plan may produce or compare. Large real Dockerfiles need less than a tenth.
const BYTES_MAX: usize = 32 << 20;
/// What an entry of a list or a map costs beside its text.
pub(crate) const ENTRY_BYTES: usize = 64;

/// Counts the bytes that were spent.
#[derive(Debug, Default)]
pub(crate) struct Budget(Cell<usize>);

impl Budget {
    pub(crate) fn spend(&self, bytes: usize) -> Result<()> {
        self.0.set(self.0.get().saturating_add(bytes));
        if self.0.get() > BYTES_MAX {
            return refuse(format!("the instructions expand to more than {} MiB", BYTES_MAX >> 20));
        }
        Ok(())
    }
}

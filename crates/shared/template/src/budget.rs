//! Limits the work for the templates of one specification: a manager validates them while other requests wait.

/// Limit of tokens read and steps run (nodes, operands, loop iterations); takes about 50 ms of CPU time.
const STEPS_MAX: usize = 200_000;
/// Limit of bytes in templates, in function arguments and results, and in the output. A specification is smaller than
/// half of it.
const BYTES_MAX: usize = 4 << 20;

/// The budget is used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Exhausted;

/// The remaining steps and bytes.
#[derive(Debug)]
pub(crate) struct Budget {
    steps: usize,
    bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { steps: STEPS_MAX, bytes: BYTES_MAX }
    }
}

impl Budget {
    pub(crate) fn step(&mut self) -> Result<(), Exhausted> {
        self.steps = self.steps.checked_sub(1).ok_or(Exhausted)?;
        Ok(())
    }

    /// Charges bytes that are about to be read or written. Call this before allocating any of them.
    pub(crate) fn bytes(&mut self, bytes: usize) -> Result<(), Exhausted> {
        self.bytes = self.bytes.checked_sub(bytes).ok_or(Exhausted)?;
        Ok(())
    }
}

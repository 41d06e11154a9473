//! A member without a thread or a clock: the caller runs each iteration and decides when a tick has passed. For
//! simulations, which repeat exactly for the same seed.

use std::sync::mpsc::Receiver;

use super::inbox::Input;
use super::thread::Driver;
use crate::error::RaftError;

/// Runs a member made by [`super::RaftNode::manual`].
pub struct ManualNode {
    driver: Driver,
    inputs: Receiver<Input>,
    is_running: bool,
    /// Whether writes to the log last until [`ManualNode::finish_write`]. Otherwise they end at once.
    has_slow_disk: bool,
}

impl ManualNode {
    pub(super) fn new(mut driver: Driver, inputs: Receiver<Input>) -> Self {
        driver.take_snapshots_inline();
        Self { driver, inputs, is_running: true, has_slow_disk: false }
    }

    /// Runs what precedes the first iteration.
    ///
    /// # Errors
    /// As [`ManualNode::run_once`].
    pub fn begin(&mut self) -> Result<(), RaftError> {
        let result = self.driver.begin();
        self.finish(result)
    }

    /// Processes the waiting inputs, and a tick if `ticked` is set, and executes the resulting commands. Does nothing
    /// if the member has stopped.
    ///
    /// # Errors
    /// The error that stopped the member.
    pub fn run_once(&mut self, ticked: bool) -> Result<(), RaftError> {
        if !self.is_running {
            return Ok(());
        }
        let result = self.process(ticked);
        self.finish(result)
    }

    /// Sets whether writes to the log last until [`ManualNode::finish_write`]. By default they end at once.
    pub fn set_slow_disk(&mut self, is_slow: bool) {
        self.has_slow_disk = is_slow;
    }

    /// Whether a write to the log is under way.
    pub fn is_writing(&mut self) -> bool {
        !self.driver.writer().is_idle()
    }

    /// Ends the write that is under way. The next iteration executes what follows from that.
    ///
    /// # Errors
    /// The error that stopped the member.
    pub fn finish_write(&mut self) -> Result<(), RaftError> {
        let result = self.driver.finish_write();
        self.finish(result)
    }

    /// Whether the member is still running.
    pub fn is_running(&self) -> bool {
        self.is_running
    }

    fn process(&mut self, ticked: bool) -> Result<(), RaftError> {
        let inputs: Vec<Input> = self.inputs.try_iter().collect();
        self.is_running = self.driver.take_all(inputs.into_iter())?;
        if !self.is_running {
            self.driver.stop(&Ok(()));
            return Ok(());
        }
        if ticked {
            self.driver.tick();
        }
        self.driver.settle(ticked)?;
        if self.has_slow_disk { Ok(()) } else { self.driver.pump_until_written() }
    }

    fn finish(&mut self, result: Result<(), RaftError>) -> Result<(), RaftError> {
        if result.is_err() {
            self.is_running = false;
            self.driver.stop(&result);
        }
        result
    }
}

//! Ctrl-C during a release: the first one asks the leader to stop, and the second one ends the command.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

/// What a shell reports for a program that SIGINT has ended.
const INTERRUPTED: i32 = 130;

static IS_CAUGHT: AtomicBool = AtomicBool::new(false);
static HAS_OCCURRED: AtomicBool = AtomicBool::new(false);

/// From now on, the first Ctrl-C does not end the process.
pub(crate) fn catch() -> io::Result<()> {
    if IS_CAUGHT.swap(true, Ordering::Relaxed) {
        return Ok(());
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut signals = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    // A thread of its own also hears the second Ctrl-C while a request hangs.
    std::thread::spawn(move || {
        runtime.block_on(signals.recv());
        HAS_OCCURRED.store(true, Ordering::Relaxed);
        runtime.block_on(signals.recv());
        crate::say(
            "The leader goes on without this command. \"swarm releases\" shows the outcome.",
        );
        std::process::exit(INTERRUPTED);
    });
    Ok(())
}

pub(crate) fn has_occurred() -> bool {
    HAS_OCCURRED.load(Ordering::Relaxed)
}

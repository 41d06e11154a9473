//! Ctrl-C during a release: the first one asks the leader to stop, and the second one ends the command.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

/// What a shell reports for a program that SIGINT has ended.
const INTERRUPTED: i32 = 130;
/// How long a second Ctrl-C waits for the leader to hear of the first.
const STOP_DELAY_MAX: Duration = Duration::from_secs(5);

static IS_STOPPED: AtomicBool = AtomicBool::new(false);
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
        let deadline = Instant::now() + STOP_DELAY_MAX;
        while !IS_STOPPED.load(Ordering::Relaxed) && Instant::now() < deadline {
            sleep(Duration::from_millis(20));
        }
        crate::say(if IS_STOPPED.load(Ordering::Relaxed) {
            "The leader ends the steps that have begun. \"swarm releases\" shows the outcome."
        } else {
            "The leader has not confirmed the stop, and may carry out the whole release. \"swarm releases\" shows the outcome."
        });
        std::process::exit(INTERRUPTED);
    });
    Ok(())
}

pub(crate) fn has_occurred() -> bool {
    HAS_OCCURRED.load(Ordering::Relaxed)
}

/// Notes that the leader begins no further step.
pub(crate) fn note_stopped() {
    IS_STOPPED.store(true, Ordering::Relaxed);
}

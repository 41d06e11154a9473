//! Shares work among threads. While a service is paused, its cores are free.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// More would wait for each other, or for the memory.
const THREADS_MAX: usize = 8;

/// How many threads are worth starting.
pub(crate) fn count() -> usize {
    thread::available_parallelism().map_or(1, |cores| cores.get().min(THREADS_MAX))
}

/// Repeats `step` on this many threads, each with a state of its own, until it returns false or fails.
pub(crate) fn repeat<S: Default>(
    threads: usize,
    is_cancelled: &dyn Fn() -> bool,
    step: impl Fn(&mut S) -> io::Result<bool> + Sync,
) -> io::Result<()> {
    let has_failed = AtomicBool::new(false);
    let work = |is_cancelled: &dyn Fn() -> bool| {
        let mut state = S::default();
        while !has_failed.load(Ordering::Relaxed) {
            let has_more = check(is_cancelled).and_then(|()| step(&mut state));
            if !has_more.inspect_err(|_| has_failed.store(true, Ordering::Relaxed))? {
                break;
            }
        }
        io::Result::Ok(())
    };
    thread::scope(|scope| {
        // The others do the work of a thread that can't be started.
        let start = |_| thread::Builder::new().spawn_scoped(scope, || work(&|| false)).ok();
        let helpers: Vec<_> = (1..threads).filter_map(start).collect();
        work(is_cancelled)?;
        let mut results = helpers.into_iter().map(thread::ScopedJoinHandle::join);
        results
            .try_for_each(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Fails if the pass is cancelled.
pub(crate) fn check(is_cancelled: &dyn Fn() -> bool) -> io::Result<()> {
    if is_cancelled() { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
}

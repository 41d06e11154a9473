//! Steady requests in the background.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use swarm_e2e::PATIENCE;
use swarm_testkit::wait_until;

/// Clients make ten requests a second.
const PAUSE: Duration = Duration::from_millis(100);

/// A client that makes requests until it is ended.
pub(crate) struct Traffic {
    count: Arc<AtomicUsize>,
    is_ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<Vec<String>>>,
}

impl Traffic {
    pub(crate) fn start(request: impl Fn() -> io::Result<()> + Send + 'static) -> Self {
        let count = Arc::new(AtomicUsize::new(0));
        let is_ended = Arc::new(AtomicBool::new(false));
        let (counted, ended) = (count.clone(), is_ended.clone());
        let thread = thread::spawn(move || {
            let start = Instant::now();
            let mut failures = Vec::new();
            while !ended.load(Ordering::Relaxed) {
                let next = Instant::now() + PAUSE;
                failures.extend(
                    request().err().map(|error| format!("after {:.1?}: {error}", start.elapsed())),
                );
                counted.fetch_add(1, Ordering::Relaxed);
                thread::sleep(next.saturating_duration_since(Instant::now()));
            }
            failures
        });
        Self { count, is_ended, thread: Some(thread) }
    }

    pub(crate) fn await_more(&self, requests: usize) {
        let goal = self.count.load(Ordering::Relaxed) + requests;
        wait_until(PATIENCE * 2, "more requests", || {
            (self.count.load(Ordering::Relaxed) >= goal).then_some(())
        });
    }

    /// Asserts that no request has failed, and returns their number.
    #[track_caller]
    pub(crate) fn end(mut self) -> usize {
        self.is_ended.store(true, Ordering::Relaxed);
        let failures = self.thread.take().expect("ended once").join().expect("the client");
        let count = self.count.load(Ordering::Relaxed);
        assert!(
            failures.is_empty() && count > 0,
            "of {count} requests, these failed: {failures:#?}"
        );
        count
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.is_ended.store(true, Ordering::Relaxed);
    }
}

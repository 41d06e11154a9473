//! The state that a service has only while this manager leads.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

/// How long a call waits for a term. A new leader accepts calls a moment before its services have started.
const START_WAIT_MAX: Duration = Duration::from_secs(5);

/// A service's state for the current term, if this manager is the leader.
pub struct CurrentTerm<T>(watch::Sender<Option<Arc<T>>>);

impl<T> Default for CurrentTerm<T> {
    fn default() -> Self {
        Self(watch::Sender::new(None))
    }
}

impl<T> CurrentTerm<T> {
    /// Begins a term, and wakes the calls that wait for one.
    pub fn begin(&self, term: Arc<T>) {
        self.0.send_replace(Some(term));
    }

    /// Ends the term.
    pub fn end(&self) {
        self.0.send_replace(None);
    }

    /// The current term.
    pub fn get(&self) -> Option<Arc<T>> {
        self.0.borrow().clone()
    }

    /// The current term, or one that begins within a few seconds.
    pub async fn wait(&self) -> Option<Arc<T>> {
        let mut term = self.0.subscribe();
        let _ = tokio::time::timeout(START_WAIT_MAX, term.wait_for(Option::is_some)).await;
        self.get()
    }
}

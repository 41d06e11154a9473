//! Whether this manager may act: the last result of the election, checked against the clock on every call.
//!
//! A manager that was suspended, or cut off from the store, stops being the primary at its deadline, even if it was not
//! notified of anything. Everything that makes a change checks [`Leadership::is_primary`] first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::clock::{self, Moment};

/// How a manager handles a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Role {
    /// It serves the request itself.
    Primary,
    /// It forwards the request to the primary at this address, if one is known.
    Replica {
        /// `host:port`
        primary: Option<String>,
    },
}

/// The last result of the election.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ElectionState {
    /// The time until which this manager is the primary; `None` if it isn't.
    pub(crate) until: Option<Moment>,
    /// The address of the primary, if that is another manager.
    pub(crate) primary: Option<String>,
}

/// A manager's role, shared by everything that depends on it. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leadership {
    /// `None` for a manager without replication.
    standing: Option<Arc<watch::Sender<ElectionState>>>,
    term: Arc<AtomicU64>,
}

impl Leadership {
    /// The role of a manager that takes part in an election and has no result yet.
    pub(crate) fn candidate() -> Self {
        let (standing, _) = watch::channel(ElectionState::default());
        Self { standing: Some(Arc::new(standing)), term: Arc::default() }
    }

    /// Stores a result of the election.
    pub(crate) fn set(&self, told: ElectionState) {
        if let Some(standing) = &self.standing {
            standing.send_if_modified(|standing| {
                let is_new = *standing != told;
                if told.until.is_some() && role(standing, clock::now()) != Role::Primary {
                    self.term.fetch_add(1, Ordering::SeqCst);
                }
                *standing = told;
                is_new
            });
        }
    }

    /// The current role.
    pub(crate) fn role(&self) -> Role {
        self.standing
            .as_ref()
            .map_or(Role::Primary, |standing| role(&standing.borrow(), clock::now()))
    }

    /// Whether this manager may make changes now.
    pub(crate) fn is_primary(&self) -> bool {
        self.role() == Role::Primary
    }

    /// A number that stays the same while this manager is the primary without a break; none for a replica.
    pub(crate) fn term(&self) -> Option<u64> {
        self.is_primary().then(|| self.term.load(Ordering::SeqCst))
    }

    /// Waits until the role meets a condition, up to a time limit, and returns the role.
    pub(crate) async fn settled(&self, limit: Duration, is_such: impl Fn(&Role) -> bool) -> Role {
        let Some(standing) = &self.standing else { return Role::Primary };
        let mut changes = standing.subscribe();
        let settled = changes.wait_for(|standing| is_such(&role(standing, clock::now())));
        // This can't fail: the sender lives as long as `self`.
        let _ = tokio::time::timeout(limit, settled).await;
        self.role()
    }

    /// Waits until the manager at this address is no longer the known primary.
    pub(crate) async fn moved_from(&self, primary: &str) {
        let Some(standing) = &self.standing else { return std::future::pending().await };
        let mut changes = standing.subscribe();
        // This can't fail: the sender lives as long as `self`.
        let _ = changes.wait_for(|standing| standing.primary.as_deref() != Some(primary)).await;
    }
}

fn role(standing: &ElectionState, now: Moment) -> Role {
    match standing.until {
        Some(until) if now < until => Role::Primary,
        _ => Role::Replica { primary: standing.primary.clone() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_is_none_at_its_deadline() {
        let at = Duration::from_secs;
        let leads = ElectionState { until: Some(at(10)), primary: None };
        assert_eq!(role(&leads, at(9)), Role::Primary);
        assert_eq!(role(&leads, at(10)), Role::Replica { primary: None });
        assert!(Leadership::default().is_primary());
        assert!(!Leadership::candidate().is_primary());
    }
}

//! Asks a registry what a name stands for, and remembers for a moment that a client has got no answer.
//!
//! A client whose lookup has failed sends the bare name next, and so does one that wants no digest. Only the failed
//! lookup tells them apart.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bollard_stubs::models::DistributionInspect;
use parking_lot::Mutex;
use swarm_docker_values::reference::Reference;
use swarm_proto::v1::image_lookup::Registry;

use crate::engine_backend::lookup::{LookupError, LookupFault};
use crate::error::ApiError;
use crate::state::ApiState;

/// `docker service create` waits for a lookup, so a network that drops packets must not delay it for longer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Clients send their service right after the lookup. This leaves room for a slow connection.
const MEMORY: Duration = Duration::from_secs(15);
/// Far more than the clients that deploy at the same moment.
const FAILURES_MAX: usize = 256;

/// The lookups that have just failed, and that no request for a service has followed yet. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct FailedLookups(Arc<Mutex<VecDeque<Failure>>>);

/// A lookup that has given its client no digest.
pub(crate) struct Failure {
    pub(crate) fault: LookupFault,
    key: String,
    at: Instant,
}

/// Asks the registry on behalf of a client, which waits.
pub(crate) async fn look_up(
    state: &ApiState,
    name: &str,
    auth: &str,
) -> Result<DistributionInspect, ApiError> {
    ask(state, name, auth, LOOKUP_TIMEOUT).await.map_err(|failed| {
        state.failed_lookups.note(name, failed.fault, Instant::now());
        failed.error
    })
}

/// Asks the registry, and waits for at most `patience`.
pub(crate) async fn ask(
    state: &ApiState,
    name: &str,
    auth: &str,
    patience: Duration,
) -> Result<DistributionInspect, LookupError> {
    let found = tokio::time::timeout(patience, state.engine.distribution(name, auth)).await;
    found.map_err(|_| LookupError {
        fault: LookupFault::Silent,
        error: ApiError::unavailable(format!("the registry of {name} does not answer")),
    })?
}

/// What the leader is told about a failed lookup.
pub(crate) fn verdict(fault: LookupFault) -> Registry {
    if fault == LookupFault::Missing { Registry::LacksTag } else { Registry::Failed }
}

impl FailedLookups {
    /// Removes one recent failure for the name, and returns it.
    pub(crate) fn take(&self, name: &str, now: Instant) -> Option<Failure> {
        let key = key(name);
        let mut all = self.0.lock();
        all.retain(|failure| now < failure.at + MEMORY);
        let position = all.iter().rposition(|failure| failure.key == key)?;
        all.remove(position)
    }

    fn note(&self, name: &str, fault: LookupFault, at: Instant) {
        let mut all = self.0.lock();
        if all.len() >= FAILURES_MAX {
            all.pop_front();
        }
        all.push_back(Failure { fault, key: key(name), at });
    }
}

fn key(name: &str) -> String {
    Reference::parse(name).map_or_else(|_| name.to_owned(), |reference| reference.key())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_counts_for_one_request_that_follows_soon() {
        let failures = FailedLookups::default();
        let now = Instant::now();
        failures.note("shop", LookupFault::Silent, now);
        assert!(failures.take("shop:1", now).is_none());
        assert!(failures.take("docker.io/library/shop:latest", now).is_some());
        assert!(failures.take("shop", now).is_none());
        failures.note("shop", LookupFault::Silent, now);
        assert!(failures.take("shop", now + MEMORY).is_none());
    }
}

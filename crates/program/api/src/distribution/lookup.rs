//! Asks a registry what a name stands for, and remembers for a moment what a client was told.
//!
//! A client whose lookup has failed sends the bare name next, and so does one that wants no digest. Only the failed
//! lookup tells them apart. A client that has got a digest sends that digest next, and the leader need not be asked what
//! it stands for.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bollard_stubs::models::DistributionInspect;
use parking_lot::Mutex;
use swarm_docker_values::reference::Reference;
use swarm_proto::builds::Found;
use swarm_proto::v1::image_lookup::Registry;

use crate::engine_backend::lookup::{LookupError, LookupFault};
use crate::error::ApiError;
use crate::state::ApiState;

/// `docker service create` waits for a lookup, so a network that drops packets must not delay it for longer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Clients send their service right after the lookup. This leaves room for a slow connection.
const MEMORY: Duration = Duration::from_secs(15);
/// Far more than the clients that deploy at the same moment.
const LOOKUPS_MAX: usize = 256;

/// The results of recent lookups that no request for a service has followed yet. Clones share them.
#[derive(Clone)]
pub(crate) struct RecentLookups<T>(Arc<Mutex<VecDeque<Lookup<T>>>>);

struct Lookup<T> {
    result: T,
    key: String,
    at: Instant,
}

/// The digest that a client has got for a name.
#[derive(Clone)]
pub(crate) enum Resolved {
    /// The digest is a registry's.
    Registry(String),
    /// The digest is the ID of a build.
    Build(Found),
}

/// Asks the registry on behalf of a client, which waits.
pub(crate) async fn look_up(
    state: &ApiState,
    name: &str,
    auth: &str,
) -> Result<DistributionInspect, ApiError> {
    let found = ask(state, name, auth, LOOKUP_TIMEOUT).await.map_err(|failed| {
        state.failed_lookups.note(name, failed.fault, Instant::now());
        failed.error
    })?;
    if let Some(digest) = found.descriptor.digest.clone() {
        let tag = name.split_once('@').map_or(name, |(tag, _)| tag);
        state.resolved_lookups.note(tag, Resolved::Registry(digest), Instant::now());
    }
    Ok(found)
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

impl<T> Default for RecentLookups<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T> RecentLookups<T> {
    /// Removes the latest result for the name, and returns it.
    pub(crate) fn take(&self, name: &str, now: Instant) -> Option<T> {
        let key = key(name);
        let mut all = self.0.lock();
        all.retain(|lookup| now < lookup.at + MEMORY);
        let position = all.iter().rposition(|lookup| lookup.key == key)?;
        all.remove(position).map(|lookup| lookup.result)
    }

    pub(crate) fn note(&self, name: &str, result: T, at: Instant) {
        let mut all = self.0.lock();
        if all.len() >= LOOKUPS_MAX {
            all.pop_front();
        }
        all.push_back(Lookup { result, key: key(name), at });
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
        let failures = RecentLookups::default();
        let now = Instant::now();
        failures.note("shop", LookupFault::Silent, now);
        assert!(failures.take("shop:1", now).is_none());
        assert!(failures.take("docker.io/library/shop:latest", now).is_some());
        assert!(failures.take("shop", now).is_none());
        failures.note("shop", LookupFault::Silent, now);
        assert!(failures.take("shop", now + MEMORY).is_none());
    }
}

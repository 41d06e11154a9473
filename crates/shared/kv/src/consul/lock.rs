//! A lock in Consul: a key that a session has acquired, as in docker/swarm, and a [lease](super::lease) beside it.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::MutexGuard;

use super::lease::{Lease, Observer};
use super::{Consul, FLAGS, Pair, key_path};
use crate::{Claim, DocumentStore as _, Holding, Session, StoreError, TellHolder};

impl Consul {
    /// Acquires or renews a lock, see [`Store::hold`](crate::Store::hold).
    pub(super) async fn hold_lock(
        &self,
        claim: &Claim,
        session: &mut Option<Session>,
    ) -> Result<Holding, StoreError> {
        let key = lease_key(&claim.key);
        let (version, lease) = read(self.pair(&key).await?.as_ref());
        // The decision must be about the version that is replaced below, so the watch must not come in between.
        let is_free = {
            let mut observers = self.observers();
            let observer = observers.entry(key.clone()).or_default();
            observer.see(Instant::now(), version, lease);
            observer.is_free_for(Instant::now(), &claim.value)
        };
        let fence = if is_free { self.acquire_lock(claim, session).await? } else { None };
        let Some(fence) = fence else {
            // The session is not needed any more, but would live until its TTL expires.
            if let Some(own) = session.take() {
                self.destroy(&own.0).await?;
            }
            return Ok(Holding::Others);
        };
        let sure = claim.ttl / 2;
        let length_ms = u64::try_from(sure.as_millis()).unwrap_or(u64::MAX);
        let lease = Lease { holder: claim.value.clone(), length_ms, replaces: version };
        if self.swap(&key, Some(version), &text(&lease)).await? {
            return Ok(Holding::Ours { fence, sure });
        }
        // The other write may be an earlier one of this candidate. The next attempt finds out.
        let problem = format!("{key} has changed during the request");
        Err(StoreError::Unavailable { store: "consul".to_owned(), problem })
    }

    /// Gives up the lease and then the lock, so that the next candidate need not wait.
    pub(super) async fn release_lock(
        &self,
        claim: &Claim,
        session: Session,
    ) -> Result<(), StoreError> {
        let key = lease_key(&claim.key);
        // A renewal that was cancelled may still arrive between the read and the write.
        loop {
            let (version, lease) = read(self.pair(&key).await?.as_ref());
            if lease.holder != claim.value
                || self.swap(&key, Some(version), &text(&Lease::default())).await?
            {
                break;
            }
        }
        let path = format!("{}?release={}&flags={FLAGS}", key_path(&claim.key), session.0);
        self.write(&path, &claim.value).await?.accepted()?;
        self.destroy(&session.0).await
    }

    /// Reports who holds a lock. Also notes each renewal of its lease, so that the wait for the lease's end begins
    /// then, and not only when the lock is free. Returns the error that ends the watch.
    pub(super) async fn follow_lock(&self, lock: &str, tell: TellHolder<'_>) -> StoreError {
        let key = lease_key(lock);
        let observe = |pair: Option<&Pair>| {
            let (version, lease) = read(pair);
            self.observers().entry(key.clone()).or_default().see(Instant::now(), version, lease);
        };
        // A candidate that knows a holder must know its lease too, in case the store loses both.
        match self.pair(&key).await {
            Ok(pair) => observe(pair.as_ref()),
            Err(error) => return error,
        }
        let query = format!("{}?consistent=", key_path(&key));
        let mut tell_lease = |pairs: Vec<Pair>, _| observe(pairs.first());
        tokio::select! {
            error = self.watch_holder(lock, tell) => error,
            error = self.watch(&query, &mut tell_lease) => error,
        }
    }

    /// Renews the session or opens one, and acquires the key for it. Returns the key's `LockIndex`, or none if another
    /// session has the key.
    async fn acquire_lock(
        &self,
        claim: &Claim,
        session: &mut Option<Session>,
    ) -> Result<Option<u64>, StoreError> {
        if let Some(known) = session.clone()
            && !self.renew(&known.0).await?
        {
            *session = None;
        }
        let own = match session.clone() {
            Some(known) => known.0,
            None => self.open_session("release", claim.ttl).await?,
        };
        *session = Some(Session(own.clone()));
        let mut pair = self.pair(&claim.key).await?;
        if pair.as_ref().is_none_or(|pair| pair.session != own) {
            self.acquire(claim, &own).await?;
            pair = self.pair(&claim.key).await?;
        }
        Ok(pair.filter(|pair| pair.session == own).map(|pair| pair.lock_index))
    }

    // An observer is complete after each call, so a panic leaves nothing half done.
    fn observers(&self) -> MutexGuard<'_, BTreeMap<String, Observer>> {
        self.observers.lock()
    }
}

fn lease_key(lock: &str) -> String {
    format!("{lock}-lease")
}

/// The version and the content of a lease's key. A text that is no lease holds nobody up.
fn read(pair: Option<&Pair>) -> (u64, Lease) {
    let Some(pair) = pair else { return (0, Lease::default()) };
    (pair.modify_index, serde_json::from_str(&pair.text()).unwrap_or_default())
}

fn text(lease: &Lease) -> String {
    serde_json::to_string(lease).expect("a lease has only text and numbers")
}

//! A store in Consul, through its HTTP API: keys and values, sessions, and blocking queries.
//!
//! A claim is a key acquired by a session of its own, and is deleted with that session. A lock is a key that stays,
//! without a session, when it is released. Mirrors docker/libkv's `store/consul`. Consul may keep a session for up to
//! twice its TTL, so sessions are created with half the requested TTL. They are not tied to the agent's health checks,
//! because a failing check would end them needlessly. Consul can still end them early, which [`lease`] allows for.

mod client;
mod documents;
mod environment;
mod lease;
mod lock;

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_http::percent::encoded;
use tokio::sync::Notify;

use super::documents::name_below;
use super::hosts::Hosts;
use super::{
    Claim, Continuity, Holding, OpenError, REQUEST_TIMEOUT, Session, Store, StoreAddress,
    StoreError, TellHolder, TellValues, TlsFiles,
};
use client::{Answer, Client};
pub(super) use environment::is_tls_requested;
use environment::own_variable;
use lease::Observer;

/// The flags that docker/swarm sets on its keys.
const FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
/// How long a blocking query waits for a change; Consul adds up to a sixteenth.
const WAIT: Duration = Duration::from_secs(15);
/// Timeout of a blocking query. If it takes longer, the connection is broken.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A client of a Consul cluster.
#[derive(Debug)]
pub(super) struct Consul {
    hosts: Hosts<Client>,
    /// What this client has seen of the leases of locks, by their keys.
    observers: Mutex<BTreeMap<String, Observer>>,
}

/// A key as returned by Consul.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Pair {
    key: String,
    /// Base64-encoded; `None` if empty.
    value: Option<String>,
    #[serde(default)]
    session: String,
    #[serde(default)]
    lock_index: u64,
    #[serde(default)]
    modify_index: u64,
}

impl Pair {
    fn text(&self) -> String {
        let bytes = base64::engine::general_purpose::STANDARD
            .decode(self.value.as_deref().unwrap_or_default())
            .unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Consul {
    pub(super) fn new(url: &StoreAddress) -> Result<Self, OpenError> {
        let files = environment::tls_files(url.tls.as_ref(), &own_variable)?;
        let tls = files.as_ref().map(TlsFiles::load).transpose()?;
        let credentials = environment::credentials(&own_variable)?;
        let clients = url.hosts.iter().map(|addr| Client::new(addr, tls.clone(), &credentials));
        Ok(Self { hosts: Hosts::new(clients.collect()), observers: Mutex::default() })
    }

    /// Tries the hosts one after the other until one responds.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        body: &str,
        limit: Duration,
    ) -> Result<Answer, StoreError> {
        let mut tries = self.hosts.len();
        loop {
            let host = self.hosts.ask();
            let answer = host.ask(method.clone(), path, body, limit).await;
            tries -= 1;
            match answer {
                Err(StoreError::Unavailable { .. }) if tries > 0 => {}
                answer => {
                    if !matches!(answer, Err(StoreError::Unavailable { .. })) {
                        host.answers();
                    }
                    return answer;
                }
            }
        }
    }

    async fn write(&self, path: &str, body: &str) -> Result<Answer, StoreError> {
        self.ask(Method::PUT, path, body, REQUEST_TIMEOUT).await
    }

    async fn open_session(&self, behavior: &str, ttl: Duration) -> Result<String, StoreError> {
        let wanted = json!({
            "Name": "swarm",
            "TTL": format!("{}ms", (ttl / 2).as_millis()),
            "Behavior": behavior,
            // The default is 15 seconds. A claim must be able to return at once, and a lock has its lease.
            "LockDelay": "1ms",
            "Checks": [],
        });
        let answer = self.write("/v1/session/create", &wanted.to_string()).await?.accepted()?;
        let made: Value = answer.json()?;
        made["ID"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| answer.nonsense("a session without ID"))
    }

    /// Renews a session for its TTL. Returns whether it still exists.
    async fn renew(&self, session: &str) -> Result<bool, StoreError> {
        let answer = self.write(&format!("/v1/session/renew/{session}"), "").await?;
        match answer.status {
            StatusCode::NOT_FOUND => Ok(false),
            _ => answer.accepted().map(|_| true),
        }
    }

    async fn destroy(&self, session: &str) -> Result<(), StoreError> {
        self.write(&format!("/v1/session/destroy/{session}"), "").await?.accepted().map(drop)
    }

    /// Tries to acquire the key for the session, and returns whether it holds the key now.
    async fn acquire(&self, claim: &Claim, session: &str) -> Result<bool, StoreError> {
        let path = format!("{}?acquire={session}&flags={FLAGS}", key_path(&claim.key));
        self.write(&path, &claim.value).await?.accepted()?.json()
    }

    /// The key-value pairs that a query finds, with the index for the next blocking query.
    async fn pairs(&self, path: &str, limit: Duration) -> Result<(Vec<Pair>, u64), StoreError> {
        let (pairs, index) = self.visible_pairs(path, limit).await?;
        // Consul silently leaves keys out of a list if the token may not read them, but refuses to read a single key.
        // So a read of the prefix itself tells an empty list from a denied one.
        if let Some((prefix, _)) = path.split_once("?recurse=")
            && pairs.is_empty()
        {
            self.visible_pairs(prefix, REQUEST_TIMEOUT).await?;
        }
        Ok((pairs, index))
    }

    async fn visible_pairs(
        &self,
        path: &str,
        limit: Duration,
    ) -> Result<(Vec<Pair>, u64), StoreError> {
        let answer = self.ask(Method::GET, path, "", limit).await?;
        let index = answer.index;
        if index == 0 && (answer.status.is_success() || answer.status == StatusCode::NOT_FOUND) {
            return Err(answer.nonsense("there is no X-Consul-Index, so it may not be Consul"));
        }
        match answer.status {
            StatusCode::NOT_FOUND => Ok((Vec::new(), index)),
            _ => Ok((answer.accepted()?.json()?, index)),
        }
    }

    async fn pair(&self, key: &str) -> Result<Option<Pair>, StoreError> {
        let path = format!("{}?consistent=", key_path(key));
        Ok(self.pairs(&path, REQUEST_TIMEOUT).await?.0.into_iter().next())
    }

    /// Reports the result of a query at once and after each change. Returns the error that ends the watch.
    async fn watch(
        &self,
        path: &str,
        tell: &mut (dyn FnMut(Vec<Pair>, Continuity) + Send),
    ) -> StoreError {
        let mut last = 0;
        loop {
            let (wait, limit) = match last {
                0 => (String::new(), REQUEST_TIMEOUT),
                index => (format!("&index={index}&wait={}s", WAIT.as_secs()), WAIT_TIMEOUT),
            };
            let (pairs, index) = match self.pairs(&format!("{path}{wait}"), limit).await {
                Ok(found) => found,
                Err(error) => return error,
            };
            // The index goes backwards if the store was restored; Consul's documentation says to start over from 0
            // then.
            let continuity =
                if last == 0 || index < last { Continuity::Broken } else { Continuity::Unbroken };
            if index != last {
                tell(pairs, continuity);
            }
            last = if index < last { 0 } else { index.max(1) };
        }
    }

    /// Reports the value of a key while a session holds it. Returns the error that ends the watch.
    async fn watch_holder(&self, key: &str, tell: TellHolder<'_>) -> StoreError {
        let query = format!("{}?consistent=", key_path(key));
        self.watch(&query, &mut |pairs, _| {
            let held = pairs.iter().find(|pair| !pair.session.is_empty());
            tell(held.map(Pair::text));
        })
        .await
    }
}

#[swarm_base::boxed]
impl Store for Consul {
    async fn register(&self, claim: &Claim) -> Result<(), StoreError> {
        // Reuse the session that holds the key, so that a restarted agent takes over its claim.
        let pair = self.pair(&claim.key).await?;
        let session = match &pair {
            Some(pair) if !pair.session.is_empty() && self.renew(&pair.session).await? => {
                if pair.text() == claim.value {
                    return Ok(());
                }
                pair.session.clone()
            }
            _ => self.open_session("delete", claim.ttl).await?,
        };
        self.acquire(claim, &session).await.map(drop)
    }

    async fn until_gone(&self, claim: &Claim) -> Result<(), StoreError> {
        let gone = Notify::new();
        let mut tell = |owner: Option<String>| {
            if owner.is_none() {
                gone.notify_one();
            }
        };
        // Unlike a lock, a claim has no lease to watch.
        tokio::select! {
            error = self.watch_holder(&claim.key, &mut tell) => Err(error),
            () = gone.notified() => Ok(()),
        }
    }

    async fn put(&self, key: &str, value: &str) -> Result<(), StoreError> {
        let path = format!("{}?flags={FLAGS}", key_path(key));
        self.write(&path, value).await?.accepted().map(drop)
    }

    async fn remove(&self, key: &str) -> Result<(), StoreError> {
        let removed = self.ask(Method::DELETE, &key_path(key), "", REQUEST_TIMEOUT).await?;
        removed.accepted().map(drop)
    }

    async fn values(&self, path: &str) -> Result<Vec<String>, StoreError> {
        let query = format!("{}?recurse=&consistent=", key_path(&format!("{path}/")));
        let (pairs, _) = self.pairs(&query, REQUEST_TIMEOUT).await?;
        Ok(values(path, &pairs))
    }

    async fn follow(&self, path: &str, tell: TellValues<'_>) -> StoreError {
        let query = format!("{}?recurse=", key_path(&format!("{path}/")));
        self.watch(&query, &mut |pairs, continuity| tell(values(path, &pairs), continuity)).await
    }

    async fn follow_holder(&self, key: &str, tell: TellHolder<'_>) -> StoreError {
        self.follow_lock(key, tell).await
    }

    async fn hold(
        &self,
        claim: &Claim,
        session: &mut Option<Session>,
    ) -> Result<Holding, StoreError> {
        self.hold_lock(claim, session).await
    }

    async fn release(&self, claim: &Claim, session: Session) -> Result<(), StoreError> {
        self.release_lock(claim, session).await
    }
}

/// The values directly below a path.
fn values(path: &str, pairs: &[Pair]) -> Vec<String> {
    let is_directly_below = |pair: &&Pair| name_below(path, &pair.key).is_some();
    pairs.iter().filter(is_directly_below).map(Pair::text).collect()
}

fn key_path(key: &str) -> String {
    let parts: Vec<String> = key.split('/').map(encoded).collect();
    format!("/v1/kv/{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_directly_below_counts() {
        let told = json!([
            {"Key": "p/nodes", "Value": null},
            {"Key": "p/nodes/a:1", "Value": "YTox", "Session": "s", "LockIndex": 1},
            {"Key": "p/nodes/x/b:1", "Value": "YTox"},
            {"Key": "p/nodesX/c:1", "Value": "YTox"},
        ]);
        let pairs: Vec<Pair> = serde_json::from_value(told).expect("pairs");
        assert_eq!(values("p/nodes", &pairs), ["a:1"]);
        assert_eq!(key_path("p/a:1"), "/v1/kv/p/a%3A1");
    }
}

//! A Consul's state: keys, sessions, and the index that each write increases.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A session expires after this many TTLs without a renewal, as in Consul.
const TTL_MULTIPLIER: u32 = 2;
/// Consul shortens a longer `LockDelay` to this.
const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);

/// The value and lock of a key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Pair {
    pub(super) value: Vec<u8>,
    pub(super) flags: u64,
    pub(super) session: Option<String>,
    pub(super) lock_index: u64,
    pub(super) create_index: u64,
    pub(super) modify_index: u64,
}

#[derive(Debug, Clone)]
struct Session {
    ttl: Duration,
    ends_at: Instant,
    deletes: bool,
    lock_delay: Duration,
}

/// The whole state.
#[derive(Debug)]
pub(super) struct ConsulState {
    session_ttl_min: Duration,
    pub(super) pairs: BTreeMap<String, Pair>,
    sessions: BTreeMap<String, Session>,
    /// Until when each key can't be acquired, because the session that held it has ended.
    lock_delays: BTreeMap<String, Instant>,
    /// The token that requests need, if any.
    pub(super) token: Option<String>,
    pub(super) index: u64,
    created: u64,
}

impl ConsulState {
    pub(super) fn new(session_ttl_min: Duration) -> Self {
        // Nobody can wait for a change after index 0.
        Self {
            session_ttl_min,
            pairs: BTreeMap::new(),
            sessions: BTreeMap::new(),
            lock_delays: BTreeMap::new(),
            token: None,
            index: 1,
            created: 0,
        }
    }

    /// Deletes everything, like a Consul with an empty data directory.
    pub(super) fn wipe(&mut self) {
        *self = Self { created: self.created, ..Self::new(self.session_ttl_min) };
    }

    /// Removes expired sessions. Returns whether there were any.
    pub(super) fn expire(&mut self) -> bool {
        let now = Instant::now();
        let over =
            |(id, session): (&String, &Session)| (session.ends_at <= now).then(|| id.clone());
        let over: Vec<String> = self.sessions.iter().filter_map(over).collect();
        over.iter().for_each(|id| self.destroy(id));
        !over.is_empty()
    }

    pub(super) fn renew_all(&mut self) {
        for session in self.sessions.values_mut() {
            session.ends_at = Instant::now() + session.ttl * TTL_MULTIPLIER;
        }
    }

    pub(super) fn create(
        &mut self,
        ttl: Duration,
        deletes: bool,
        lock_delay: Duration,
    ) -> Result<String, String> {
        let shortest = self.session_ttl_min;
        if ttl < shortest || ttl > Duration::from_secs(86_400) {
            return Err(format!(
                "Invalid Session TTL '{}', must be between [{shortest:?}=24h0m0s]",
                ttl.as_nanos()
            ));
        }
        self.created += 1;
        let id = format!("{:08x}-0000-4000-8000-{:012x}", self.created, self.created);
        let ends_at = Instant::now() + ttl * TTL_MULTIPLIER;
        self.sessions.insert(id.clone(), Session { ttl, ends_at, deletes, lock_delay });
        Ok(id)
    }

    pub(super) fn renew(&mut self, id: &str) -> bool {
        let session = self.sessions.get_mut(id);
        session.is_some_and(|session| {
            session.ends_at = Instant::now() + session.ttl * TTL_MULTIPLIER;
            true
        })
    }

    pub(super) fn destroy_all(&mut self) {
        while let Some(id) = self.sessions.keys().next().cloned() {
            self.destroy(&id);
        }
    }

    pub(super) fn destroy(&mut self, id: &str) {
        let Some(session) = self.sessions.remove(id) else { return };
        let is_held = |pair: &Pair| pair.session.as_deref() == Some(id);
        if self.pairs.values().any(is_held) {
            self.index += 1;
        }
        let free_at = Instant::now() + session.lock_delay.min(LOCK_DELAY_MAX);
        for (key, _) in self.pairs.iter().filter(|(_, pair)| is_held(pair)) {
            self.lock_delays.insert(key.clone(), free_at);
        }
        if session.deletes {
            self.pairs.retain(|_, pair| !is_held(pair));
        }
        for pair in self.pairs.values_mut().filter(|pair| is_held(pair)) {
            pair.session = None;
            pair.modify_index = self.index;
        }
    }

    /// Writes a key, and can acquire it for a session or release it. Returns whether that was possible.
    pub(super) fn put(
        &mut self,
        key: &str,
        value: Vec<u8>,
        flags: u64,
        acquire: Option<&str>,
        release: Option<&str>,
    ) -> Result<bool, String> {
        if acquire.is_some() && self.lock_delays.get(key).is_some_and(|end| Instant::now() < *end) {
            return Ok(false);
        }
        if let Some(id) = acquire.filter(|id| !self.sessions.contains_key(*id)) {
            return Err(format!("invalid session {id:?}"));
        }
        let mut pair = self.pairs.get(key).cloned().unwrap_or_default();
        match (acquire, release) {
            (Some(id), _) => match &pair.session {
                Some(holder) if holder != id => return Ok(false),
                Some(_) => {}
                None => {
                    pair.session = Some(id.to_owned());
                    pair.lock_index += 1;
                }
            },
            (None, Some(id)) => match &pair.session {
                Some(holder) if holder == id => pair.session = None,
                _ => return Ok(false),
            },
            (None, None) => {}
        }
        pair.value = value;
        pair.flags = flags;
        if self.pairs.get(key) == Some(&pair) {
            return Ok(true);
        }
        self.index += 1;
        if pair.create_index == 0 {
            pair.create_index = self.index;
        }
        pair.modify_index = self.index;
        self.pairs.insert(key.to_owned(), pair);
        Ok(true)
    }
}

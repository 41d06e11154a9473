//! A store in ZooKeeper, through a client library.
//!
//! A claim is an ephemeral node, which disappears with its owner's session. A lock is a directory of sequential
//! ephemeral nodes, as in docker/libkv's `store/zookeeper`; the node with the lowest number holds the lock. Each
//! candidate marks its nodes, so that it recognises those left behind by its earlier sessions.
//!
//! A server answers reads even while it is cut off from the others, so a lock is confirmed by a write. Servers report
//! live sessions to the leader only now and then, so a third of the session's timeout is reserved for that delay.

mod documents;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use tokio::sync::Mutex;
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions, Error};

use super::{
    CONNECT_TIMEOUT, Claim, Continuity, Holding, REQUEST_TIMEOUT, Session, Store, StoreAddress,
    StoreError, TellHolder, TellValues,
};

/// Timeout of the session for reads and claims. ZooKeeper itself detects that an agent is gone.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// So many values are read in one round trip. ZooKeeper throttles its clients beyond 1,000 open requests.
const READS_MAX: usize = 100;
/// Separates a lock node's prefix from its sequence number.
const LOCK_MARK: &str = "-lock-";
/// Number of digits in a sequence number.
const NUMBER_DIGITS: usize = 10;

const DIRECTORY: CreateOptions<'static> = CreateMode::Persistent.with_acls(Acls::anyone_all());
const EPHEMERAL: CreateOptions<'static> = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
const NUMBERED: CreateOptions<'static> =
    CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());

/// A client of a ZooKeeper ensemble.
#[derive(Debug)]
pub(super) struct ZooKeeper {
    hosts: String,
    /// The prefix of this candidate's lock nodes.
    mark: String,
    common: Mutex<Option<Client>>,
    locking: Mutex<Option<Client>>,
}

impl ZooKeeper {
    pub(super) fn new(url: &StoreAddress) -> Self {
        let mark: [u8; 16] = rand::random();
        let mark = hex::encode(mark);
        Self {
            hosts: url.hosts.join(","),
            mark: format!("_c_{mark}{LOCK_MARK}"),
            common: Mutex::default(),
            locking: Mutex::default(),
        }
    }

    /// Returns the client in this slot, or connects a new one if its session has ended.
    async fn client(
        &self,
        place: &Mutex<Option<Client>>,
        timeout: Duration,
    ) -> Result<Client, StoreError> {
        let mut place = place.lock().await;
        if let Some(client) = place.as_ref().filter(|client| !client.state().is_terminated()) {
            return Ok(client.clone());
        }
        let server_timeout = (timeout / 3).max(CONNECT_TIMEOUT);
        let connector = Client::connector()
            .with_session_timeout(timeout)
            .with_connection_timeout(server_timeout);
        // Long enough to try one unresponsive server and then the next.
        let patience = server_timeout + REQUEST_TIMEOUT;
        let connecting = tokio::time::timeout(patience, connector.connect(&self.hosts)).await;
        let client =
            connecting.unwrap_or(Err(Error::Timeout)).map_err(|error| self.problem(&error))?;
        *place = Some(client.clone());
        Ok(client)
    }

    async fn common(&self) -> Result<Client, StoreError> {
        self.client(&self.common, SESSION_TIMEOUT).await
    }

    /// Waits for a response, up to the request timeout.
    async fn within<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, StoreError> {
        let answer = tokio::time::timeout(REQUEST_TIMEOUT, request).await;
        answer.unwrap_or(Err(Error::Timeout)).map_err(|error| self.problem(&error))
    }

    async fn make_directory(&self, client: &Client, path: &str) -> Result<(), StoreError> {
        self.within(client.mkdir(path, &DIRECTORY)).await
    }

    /// The data of a node; `None` if the node does not exist.
    async fn data(&self, client: &Client, path: &str) -> Result<Option<String>, StoreError> {
        let read = async {
            match client.get_data(path).await {
                Ok((data, _)) => Ok(Some(String::from_utf8_lossy_owned(data))),
                Err(Error::NoNode) => Ok(None),
                Err(error) => Err(error),
            }
        };
        self.within(read).await
    }

    async fn delete(&self, client: &Client, path: &str) -> Result<(), StoreError> {
        let delete = async {
            match client.delete(path, None).await {
                Err(error) if error != Error::NoNode => Err(error),
                _ => Ok(()),
            }
        };
        self.within(delete).await
    }

    /// The values of these nodes in a directory. Values that were read before are taken from `known`.
    async fn read(
        &self,
        client: &Client,
        directory: &str,
        names: Vec<String>,
        known: &mut BTreeMap<String, String>,
    ) -> Result<Vec<String>, StoreError> {
        let mut read = BTreeMap::new();
        let mut unknown = Vec::new();
        for name in names {
            match known.remove(&name) {
                Some(value) => drop(read.insert(name, value)),
                None => unknown.push(name),
            }
        }
        for names in unknown.chunks(READS_MAX) {
            let paths: Vec<String> =
                names.iter().map(|name| format!("{directory}/{name}")).collect();
            let values = try_join_all(paths.iter().map(|path| self.data(client, path))).await?;
            let found = names.iter().zip(values);
            read.extend(found.filter_map(|(name, value)| Some((name.clone(), value?))));
        }
        known.clone_from(&read);
        Ok(read.into_values().collect())
    }

    async fn try_follow(&self, path: &str, tell: TellValues<'_>) -> Result<(), StoreError> {
        let directory = absolute(path);
        let client = self.common().await?;
        self.make_directory(&client, &directory).await?;
        let mut known = BTreeMap::new();
        let mut continuity = Continuity::Broken;
        loop {
            let (names, change) = self.within(client.list_and_watch_children(&directory)).await?;
            tell(self.read(&client, &directory, names, &mut known).await?, continuity);
            continuity = Continuity::Unbroken;
            wait_for(&client, change).await;
        }
    }

    async fn try_follow_holder(&self, key: &str, tell: TellHolder<'_>) -> Result<(), StoreError> {
        let directory = absolute(key);
        let client = self.common().await?;
        self.make_directory(&client, &directory).await?;
        loop {
            let (names, change) = self.within(client.list_and_watch_children(&directory)).await?;
            let holder = match lowest(&names) {
                // docker/swarm's nodes are empty; it writes the holder to the directory.
                Some(name) => match self.data(&client, &format!("{directory}/{name}")).await? {
                    Some(empty) if empty.is_empty() => self.data(&client, &directory).await?,
                    holder => holder,
                },
                None => None,
            };
            tell(holder.filter(|holder| !holder.is_empty()));
            wait_for(&client, change).await;
        }
    }

    /// Returns this session's node in the lock's directory, creating it if necessary. Deletes nodes of earlier
    /// sessions.
    async fn own_node(
        &self,
        client: &Client,
        directory: &str,
        claim: &Claim,
    ) -> Result<String, StoreError> {
        let names = self.within(client.list_children(directory)).await?;
        let mut own = None;
        for name in names.into_iter().filter(|name| name.starts_with(&self.mark)) {
            let path = format!("{directory}/{name}");
            let stat = self.within(client.check_stat(&path)).await?;
            if stat.is_some_and(|stat| stat.ephemeral_owner == client.session_id().0) {
                own = Some(name)
            } else {
                self.delete(client, &path).await?
            }
        }
        if let Some(own) = own {
            return Ok(own);
        }
        let prefix = format!("{directory}/{}", self.mark);
        let made = self.within(client.create(&prefix, claim.value.as_bytes(), &NUMBERED)).await?;
        Ok(format!("{}{}", self.mark, made.1))
    }

    fn problem(&self, error: &Error) -> StoreError {
        let store = format!("zookeeper at {}", self.hosts);
        let problem = error.to_string();
        match error {
            Error::NoAuth | Error::AuthFailed | Error::BadArguments(_) | Error::InvalidAcl => {
                StoreError::Refused { store, problem }
            }
            Error::UnmarshalError { .. } => StoreError::Nonsense { store, problem },
            _ => StoreError::Unavailable { store, problem },
        }
    }
}

#[swarm_base::boxed]
impl Store for ZooKeeper {
    async fn register(&self, claim: &Claim) -> Result<(), StoreError> {
        let client = self.common().await?;
        let path = absolute(&claim.key);
        let stat = self.within(client.check_stat(&path)).await?;
        if let Some(stat) = stat {
            if stat.ephemeral_owner == client.session_id().0 {
                return self
                    .within(client.set_data(&path, claim.value.as_bytes(), None))
                    .await
                    .map(drop);
            }
            // The node belongs to an earlier run of the agent. Replace it atomically, so that managers never miss the
            // engine.
            let replace = async {
                let mut writer = client.new_multi_writer();
                writer.add_delete(&path, None)?;
                writer.add_create(&path, claim.value.as_bytes(), &EPHEMERAL)?;
                writer.commit().await.map_err(|error| Error::UnexpectedError(error.to_string()))
            };
            return self.within(replace).await.map(drop);
        }
        if let Some((directory, _)) =
            path.rsplit_once('/').filter(|(directory, _)| !directory.is_empty())
        {
            self.make_directory(&client, directory).await?;
        }
        self.within(client.create(&path, claim.value.as_bytes(), &EPHEMERAL)).await.map(drop)
    }

    async fn until_gone(&self, claim: &Claim) -> Result<(), StoreError> {
        let client = self.common().await?;
        let path = absolute(&claim.key);
        loop {
            // This fails if the session has ended.
            let (stat, change) = self.within(client.check_and_watch_stat(&path)).await?;
            if stat.is_none() {
                return Ok(());
            }
            wait_for(&client, change).await;
        }
    }

    async fn put(&self, key: &str, value: &str) -> Result<(), StoreError> {
        let client = self.common().await?;
        let path = absolute(key);
        if let Some((directory, _)) =
            path.rsplit_once('/').filter(|(directory, _)| !directory.is_empty())
        {
            self.make_directory(&client, directory).await?;
        }
        let put = async {
            match client.create(&path, value.as_bytes(), &DIRECTORY).await {
                Err(Error::NodeExists) => {
                    client.set_data(&path, value.as_bytes(), None).await.map(drop)
                }
                made => made.map(drop),
            }
        };
        self.within(put).await
    }

    async fn remove(&self, key: &str) -> Result<(), StoreError> {
        let client = self.common().await?;
        self.delete(&client, &absolute(key)).await
    }

    async fn values(&self, path: &str) -> Result<Vec<String>, StoreError> {
        let directory = absolute(path);
        let client = self.common().await?;
        let listed = async {
            match client.list_children(&directory).await {
                Err(Error::NoNode) => Ok(Vec::new()),
                listed => listed,
            }
        };
        let names = self.within(listed).await?;
        self.read(&client, &directory, names, &mut BTreeMap::new()).await
    }

    async fn follow(&self, path: &str, tell: TellValues<'_>) -> StoreError {
        match self.try_follow(path, tell).await {
            Err(error) => error,
            Ok(()) => self.problem(&Error::ConnectionLoss),
        }
    }

    async fn follow_holder(&self, key: &str, tell: TellHolder<'_>) -> StoreError {
        match self.try_follow_holder(key, tell).await {
            Err(error) => error,
            Ok(()) => self.problem(&Error::ConnectionLoss),
        }
    }

    async fn hold(
        &self,
        claim: &Claim,
        session: &mut Option<Session>,
    ) -> Result<Holding, StoreError> {
        let client = self.client(&self.locking, session_timeout(claim.ttl)).await?;
        let directory = absolute(&claim.key);
        self.make_directory(&client, &directory).await?;
        let own = self.own_node(&client, &directory, claim).await?;
        let path = format!("{directory}/{own}");
        *session = Some(Session(path.clone()));
        // A write needs a quorum of the servers.
        let value = claim.value.as_bytes();
        let stat = self.within(client.set_data(&path, value, None)).await?;
        let names = self.within(client.list_children(&directory)).await?;
        if lowest(&names) != Some(own.as_str()) {
            *session = None;
            self.delete(&client, &path).await?;
            return Ok(Holding::Others);
        }
        if stat.version <= 1 {
            self.within(client.set_data(&directory, value, None)).await?;
        }
        let sure = client.session_timeout() / 3 * 2;
        Ok(Holding::Ours { fence: stat.czxid.unsigned_abs(), sure })
    }

    async fn release(&self, claim: &Claim, session: Session) -> Result<(), StoreError> {
        let client = self.client(&self.locking, session_timeout(claim.ttl)).await?;
        self.delete(&client, &session.0).await
    }
}

/// Waits until a directory changes or the session ends.
async fn wait_for(client: &Client, change: zookeeper_client::OneshotWatcher) {
    let mut state = client.state_watcher();
    let over = async { while !state.changed().await.is_terminated() {} };
    tokio::select! {
        _ = change.changed() => {}
        () = over => {}
    }
}

/// ZooKeeper expires sessions at its ticks, two seconds apart, so a session can outlive its timeout by that much.
fn session_timeout(ttl: Duration) -> Duration {
    ttl / 4 * 3
}

/// Adds the leading slash that ZooKeeper paths need.
fn absolute(path: &str) -> String {
    format!("/{path}")
}

/// The node with the lowest number in a lock's directory.
fn lowest(names: &[String]) -> Option<&str> {
    let number = |name: &String| {
        let at = name.len().checked_sub(NUMBER_DIGITS)?;
        let number: u64 =
            name.contains(LOCK_MARK).then(|| name.get(at..)?.parse().ok()).flatten()?;
        Some(number)
    };
    let numbered = names.iter().filter_map(|name| Some((number(name)?, name)));
    numbered.min().map(|(_, name)| name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_number_has_the_lock() {
        let names = ["_c_ff-lock-0000000012", "_c_aa-lock-0000000013", "other", "x-lock-1"];
        let names = names.map(str::to_owned);
        assert_eq!(lowest(&names), Some("_c_ff-lock-0000000012"));
        assert_eq!(lowest(&names[2..]), None);
    }
}

//! A transaction: writes to one state of the tables, which are checked, versioned and collected for the log.

use std::ops::Deref;
use std::time::SystemTime;

use prost_types::Timestamp;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::{Config, Network, Node, Resource, Secret, Service, Task};

use crate::change::{Change, Write};
use crate::error::{CLIENT_BYTES_MAX, Error};
use crate::feed::{Feed, FeedBatch};
use crate::object::Kind;
use crate::outcome::Outcome;
use crate::proposer::Proposer;
use crate::tables::{Stored, Tables};

/// A log entry of this many bytes takes no further object of a batch: tasks carry their specification, which may be
/// large.
const BYTES_PER_ENTRY_MAX: usize = 1 << 20;

/// Writes in progress. It dereferences to the tables, which include its own writes. Dropped unless committed.
#[derive(Debug)]
pub struct Transaction<'a> {
    tables: Tables,
    outcome: Outcome,
    /// The newest change, for callers that handle changes one by one.
    last: Option<Change>,
    /// The version of every object written here.
    version: u64,
    now: SystemTime,
    feed: &'a mut Feed,
    /// Set by a control-loop driver, which has already passed these changes to its loops.
    pub(crate) unfed: bool,
}

impl Deref for Transaction<'_> {
    type Target = Tables;

    fn deref(&self) -> &Tables {
        &self.tables
    }
}

impl<'a> Transaction<'a> {
    pub(crate) fn new(tables: Tables, now: SystemTime, feed: &'a mut Feed) -> Self {
        let version = tables.version + 1;
        Self { tables, outcome: Outcome::default(), last: None, version, now, feed, unfed: false }
    }

    /// Adds an object and sets its version and times.
    ///
    /// # Errors
    /// [`Error::Exists`], [`Error::NameConflict`]; nothing is changed then.
    pub fn create<T: Stored>(&mut self, mut object: T) -> Result<(), Error> {
        let now = from_system_time(self.now);
        let meta = object.meta_mut();
        meta.version.get_or_insert_default().index = self.version;
        meta.created_at = Some(now);
        meta.updated_at = Some(now);
        let change = self.tables.create(object)?;
        self.record(change);
        Ok(())
    }

    /// Replaces an object, provided that it did not change since the caller read it.
    ///
    /// # Errors
    /// [`Error::NotFound`], [`Error::NameConflict`], and [`Error::OutOfSequence`] if the object's version differs from
    /// the stored one; nothing is changed then.
    pub fn update<T: Stored>(&mut self, object: T) -> Result<(), Error> {
        self.update_created_at(object, None)
    }

    /// Like [`Transaction::update`], but also replaces the time of creation, if one is given.
    pub(crate) fn update_created_at<T: Stored>(
        &mut self,
        mut object: T,
        created_at: Option<Timestamp>,
    ) -> Result<(), Error> {
        let id = object.id();
        let (key, stored) = self.tables.get_key_value::<T>(id)?;
        if stored.version() != object.version() {
            return Err(Error::OutOfSequence { kind: T::KIND, id: id.to_owned() });
        }
        let key = key.clone();
        let created_at = created_at.or_else(|| stored.meta()?.created_at);
        let now = from_system_time(self.now);
        let meta = object.meta_mut();
        meta.version.get_or_insert_default().index = self.version;
        meta.created_at = created_at;
        meta.updated_at = Some(now);
        let change = self.tables.update_with_key(&key, object)?;
        self.record(change);
        Ok(())
    }

    /// Removes an object.
    ///
    /// # Errors
    /// [`Error::NotFound`].
    pub fn delete<T: Stored>(&mut self, id: &str) -> Result<(), Error> {
        let change = self.tables.delete::<T>(id)?;
        self.tables.version = self.version;
        self.record(change);
        Ok(())
    }

    /// Applies one planned write.
    ///
    /// # Errors
    /// Those of the operation that it stands for.
    pub fn write(&mut self, write: Write) -> Result<(), Error> {
        match write {
            Write::CreateTask(task) => self.create(*task),
            Write::UpdateTask(task) => self.update(*task),
            Write::DeleteTask(id) => self.delete::<Task>(&id),
            Write::UpdateService(service) => self.update(*service),
            Write::DeleteService(id) => self.delete::<Service>(&id),
            Write::UpdateNode(node) => self.update(*node),
            Write::DeleteNode(id) => self.delete::<Node>(&id),
            Write::UpdateNetwork(network) => self.update(*network),
            Write::DeleteNetwork(id) => self.delete::<Network>(&id),
            Write::UpdateSecret(secret) => self.update(*secret),
            Write::DeleteSecret(id) => self.delete::<Secret>(&id),
            Write::UpdateConfig(config) => self.update(*config),
            Write::DeleteConfig(id) => self.delete::<Config>(&id),
            Write::UpdateCluster(cluster) => self.update(*cluster),
            Write::UpdateVolume(volume) => self.update(*volume),
            Write::CreateExtension(extension) => self.create(*extension),
            Write::CreateResource(resource) => self.create(*resource),
            Write::UpdateResource(resource) => self.update(*resource),
            Write::DeleteResource(id) => self.delete::<Resource>(&id),
        }
    }

    /// The tables with this transaction's writes in them.
    pub fn tables(&self) -> &Tables {
        &self.tables
    }

    /// How many objects this transaction has changed so far.
    pub(crate) fn objects_changed(&self) -> usize {
        self.outcome.len()
    }

    /// Whether its log entry is large enough (1 MiB): whatever can wait should go into the next.
    pub fn is_full(&self) -> bool {
        self.outcome.bytes() >= BYTES_PER_ENTRY_MAX
    }

    /// How many more bytes a client's transaction may write.
    pub fn room_for_client(&self) -> usize {
        CLIENT_BYTES_MAX.saturating_sub(self.outcome.bytes())
    }

    /// # Errors
    /// [`Error::TooLarge`] if the transaction writes more than a client may, and [`Error::DiskFull`].
    pub(crate) fn check_client_limit(&self, log: &dyn Proposer) -> Result<(), Error> {
        match self.outcome.bytes() {
            bytes @ 1..=CLIENT_BYTES_MAX if !log.has_room_for(bytes) => Err(Error::DiskFull),
            ..=CLIENT_BYTES_MAX => Ok(()),
            bytes => Err(Error::TooLarge { bytes }),
        }
    }

    /// Whether this transaction changed the object.
    pub(crate) fn has_changed(&self, object: (Kind, &str)) -> bool {
        self.outcome.has_changed(object)
    }

    /// The newest change of this transaction.
    pub(crate) fn last(&self) -> Option<&Change> {
        self.last.as_ref()
    }

    fn record(&mut self, change: Change) {
        self.last = Some(change.clone());
        self.outcome.add(change);
    }

    /// When this transaction began, by the store's clock.
    pub fn now(&self) -> SystemTime {
        self.now
    }

    /// Takes the changes that other transactions made since the last call. For the driver of the control loops; this
    /// transaction's own changes will not be returned later.
    pub fn drain_feed(&mut self) -> FeedBatch {
        self.unfed = true;
        self.feed.drain()
    }

    pub(crate) fn into_parts(self) -> (Tables, Vec<Change>, u64, bool) {
        (self.tables, self.outcome.into_changes(), self.version, self.unfed)
    }
}

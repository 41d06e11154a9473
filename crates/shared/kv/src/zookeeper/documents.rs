//! Documents in ZooKeeper. A document's version is that of its node's data. The watch needs ZooKeeper 3.6.

use std::collections::BTreeMap;

use zookeeper_client::{AddWatchMode, Error, EventType};

use super::{DIRECTORY, ZooKeeper, absolute};
use crate::documents::name_below;
use crate::{Document, DocumentStore, StoreError, TellDocuments};

#[swarm_base::boxed]
impl DocumentStore for ZooKeeper {
    async fn document(&self, key: &str) -> Result<Option<Document>, StoreError> {
        let client = self.common().await?;
        let path = absolute(key);
        let read = async {
            // A server answers from its own copy, which may be behind.
            client.sync("/").await?;
            match client.get_data(&path).await {
                Ok((data, stat)) => Ok(Some(Document {
                    text: String::from_utf8_lossy_owned(data),
                    version: stat.version.cast_unsigned().into(),
                })),
                Err(Error::NoNode) => Ok(None),
                Err(error) => Err(error),
            }
        };
        self.within(read).await
    }

    async fn swap(&self, key: &str, version: Option<u64>, text: &str) -> Result<bool, StoreError> {
        let client = self.common().await?;
        let path = absolute(key);
        let write = async {
            let written = match version.map(u32::try_from) {
                Some(Ok(version)) => {
                    let version = Some(version.cast_signed());
                    client.set_data(&path, text.as_bytes(), version).await.map(drop)
                }
                Some(Err(_)) => Err(Error::BadVersion),
                None => {
                    if let Some((directory, _)) =
                        path.rsplit_once('/').filter(|it| !it.0.is_empty())
                    {
                        client.mkdir(directory, &DIRECTORY).await?;
                    }
                    client.create(&path, text.as_bytes(), &DIRECTORY).await.map(drop)
                }
            };
            match written {
                Err(Error::BadVersion | Error::NodeExists | Error::NoNode) => Ok(false),
                written => written.map(|()| true),
            }
        };
        self.within(write).await
    }

    async fn follow_documents(&self, path: &str, tell: TellDocuments<'_>) -> StoreError {
        match self.try_follow_documents(&absolute(path), tell).await {
            Err(error) => error,
            Ok(()) => self.problem(&Error::ConnectionLoss),
        }
    }
}

impl ZooKeeper {
    /// Returns when the connection changes, since the watch misses what happens without one.
    async fn try_follow_documents(
        &self,
        directory: &str,
        tell: TellDocuments<'_>,
    ) -> Result<(), StoreError> {
        let client = self.common().await?;
        self.make_directory(&client, directory).await?;
        let mut watch =
            self.within(client.watch(directory, AddWatchMode::PersistentRecursive)).await?;
        let mut changed = self.within(client.list_children(directory)).await?;
        let mut documents = BTreeMap::new();
        loop {
            for name in changed.drain(..) {
                match self.data(&client, &format!("{directory}/{name}")).await? {
                    Some(text) => documents.insert(name, text),
                    None => documents.remove(&name),
                };
            }
            tell(&documents);
            let event = watch.changed().await;
            if event.event_type == EventType::Session {
                return Ok(());
            }
            changed.extend(name_below(directory, &event.path).map(str::to_owned));
        }
    }
}

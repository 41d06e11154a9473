//! Lets the calls of one build find each other. A client makes them side by side, so they arrive in any order.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarm_base::error::{Error, Result};
use tokio::sync::watch;

/// How long one call waits for another. BuildKit waits 3 to 6 s, which a busy client can miss.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// Values by the IDs that clients gave them.
pub(crate) struct Rendezvous<T> {
    kind: &'static str,
    values: watch::Sender<HashMap<String, T>>,
}

/// Removes its value when dropped.
pub(crate) struct RendezvousEntry<T> {
    id: String,
    values: watch::Sender<HashMap<String, T>>,
}

/// Values that one call leaves and another one takes. Those that nobody takes in time are dropped.
pub(crate) struct Mailbox<T>(Rendezvous<Arc<Mutex<Option<T>>>>);

impl<T: Clone> Rendezvous<T> {
    /// `kind` names the values in errors.
    pub(crate) fn new(kind: &'static str) -> Self {
        Self { kind, values: watch::Sender::default() }
    }

    pub(crate) fn add(&self, id: &str, value: T) -> Result<RendezvousEntry<T>> {
        let is_added = self.values.send_if_modified(|values| {
            !values.contains_key(id) && values.insert(id.to_owned(), value).is_none()
        });
        if is_added {
            Ok(RendezvousEntry { id: id.to_owned(), values: self.values.clone() })
        } else {
            Err(Error::conflict(format!("{} {id} already exists", self.kind)))
        }
    }

    pub(crate) fn get(&self, id: &str) -> Result<T> {
        self.values.borrow().get(id).cloned().ok_or_else(|| self.missing(id))
    }

    pub(crate) async fn wait(&self, id: &str) -> Result<T> {
        let mut values = self.values.subscribe();
        let added = async { drop(values.wait_for(|values| values.contains_key(id)).await) };
        let _ = tokio::time::timeout(WAIT_MAX, added).await;
        self.get(id)
    }

    fn missing(&self, id: &str) -> Error {
        Error::not_found(format!("no such {}: {id}", self.kind))
    }
}

impl<T> Drop for RendezvousEntry<T> {
    fn drop(&mut self) {
        // The value is dropped outside the lock.
        let mut removed = None;
        self.values.send_modify(|values| removed = values.remove(&self.id));
    }
}

impl<T: Send + 'static> Mailbox<T> {
    pub(crate) fn new(kind: &'static str) -> Self {
        Self(Rendezvous::new(kind))
    }

    pub(crate) fn leave(&self, id: &str, value: T) -> Result<()> {
        let entry = self.0.add(id, Arc::new(Mutex::new(Some(value))))?;
        tokio::spawn(async move {
            tokio::time::sleep(WAIT_MAX).await;
            drop(entry);
        });
        Ok(())
    }

    pub(crate) fn has(&self, id: &str) -> bool {
        self.0.get(id).is_ok_and(|slot| slot.lock().is_some())
    }

    pub(crate) async fn take(&self, id: &str) -> Result<T> {
        let slot = self.0.wait(id).await?;
        slot.lock().take().ok_or_else(|| self.0.missing(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_finds_one_that_comes_later() {
        let values = Rendezvous::new("job");
        let (found, entry) = tokio::join!(biased; values.wait("a"), async { values.add("a", 1) });
        assert_eq!(found.unwrap(), 1);
        assert_eq!(values.add("a", 2).err().unwrap().to_string(), "job a already exists");
        drop(entry);
        assert_eq!(values.get("a").unwrap_err().to_string(), "no such job: a");
    }

    #[tokio::test]
    async fn a_value_is_taken_once() {
        let values = Mailbox::new("upload");
        values.leave("a", 1).unwrap();
        assert_eq!(values.take("a").await.unwrap(), 1);
        assert!(values.take("a").await.is_err());
    }
}

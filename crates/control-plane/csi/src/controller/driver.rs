//! Makes the calls that the stored volumes need: one at a time for each volume, and those of different volumes at once.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarm_proto::id::VolumeId;
use swarm_proto::v1::{Secret, Volume};
use swarm_store::{Change, Delta, Kind, Store, Tables};
use tokio::time::Instant;
use tracing::{info, warn};

use super::client::Client;
use super::{Answer, Call, calls, claim, plugin_name, record};
use crate::convert::secret_texts;
use crate::discovery::Plugins;
use crate::error::Error;
use crate::retries::Retries;

/// Why an attempt ended without an answer.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Call(#[from] Error),
    #[error(transparent)]
    Store(#[from] swarm_store::Error),
    #[error("the volume has changed")]
    Outdated,
}

/// The calls of each volume that needs any.
#[derive(Default)]
struct Pending(BTreeMap<VolumeId, Vec<Call>>);

/// Creates, attaches, detaches and deletes the cluster's volumes. The leader runs it, and drops it with its leadership.
pub async fn run_controller(store: Store, plugins: Plugins) {
    let (tables, mut watch) = store.view_and_watch(&[Kind::Volume]);
    let mut pending = Pending::of(&tables);
    drop(tables);
    let mut retries = Retries::new();
    let mut busy = BTreeSet::new();
    let mut attempts = FuturesUnordered::new();
    loop {
        let now = Instant::now();
        retries.retain(|(id, call): &(VolumeId, Call)| pending.has(id, call));
        for (id, calls) in &pending.0 {
            let calls = calls.iter().map(|call| (id.clone(), call.clone()));
            let next = calls.min_by_key(|operation| retries.due(operation));
            if let Some(operation) = next.filter(|operation| retries.is_due(operation, now))
                && busy.insert(id.clone())
            {
                attempts.push(attempt(&store, &plugins, operation));
            }
        }
        tokio::select! {
            () = retries.wait(now) => {}
            commit = watch.next() => {
                if commit.resync {
                    pending = Pending::of(&commit.tables);
                }
                for change in commit.changes.iter() {
                    if let Change::Volume(Delta { old, new }) = change
                        && let Some(volume) = new.as_ref().or(old.as_ref())
                    {
                        pending.update(&store.view(), &volume.id);
                    }
                }
            }
            Some((id, call)) = attempts.next() => {
                busy.remove(&id);
                pending.update(&store.view(), &id);
                if pending.has(&id, &call) {
                    retries.failed((id, call), Instant::now());
                }
            }
        }
    }
}

impl Pending {
    fn of(tables: &Tables) -> Self {
        let mut pending = Self::default();
        tables.iter::<Volume>().for_each(|volume| pending.update(tables, &volume.id));
        pending
    }

    fn update(&mut self, tables: &Tables, id: &str) {
        match tables.get::<Volume>(id).map(|volume| calls(volume)).filter(|it| !it.is_empty()) {
            Some(calls) => self.0.insert(id.into(), calls),
            None => self.0.remove(id),
        };
    }

    fn has(&self, id: &str, call: &Call) -> bool {
        self.0.get(id).is_some_and(|calls| calls.contains(call))
    }
}

/// Makes a call and records its result. Returns the volume's ID and the call.
async fn attempt(
    store: &Store,
    plugins: &Plugins,
    (id, call): (VolumeId, Call),
) -> (VolumeId, Call) {
    let result = match perform(store, plugins, &id, &call).await {
        Ok(answer) => Ok(answer),
        Err(Failure::Call(error)) => Err(error),
        Err(Failure::Store(_) | Failure::Outdated) => return (id, call),
    };
    let recorded = store.update(|transaction| {
        let Some(stored) = transaction.get::<Volume>(&id).cloned() else { return Ok(()) };
        let error = result.as_ref().err().map(Error::to_string);
        let volume = record(&stored, &call, result);
        // The same failure is neither stored nor logged again.
        if volume.as_ref() == Some(&*stored) {
            return Ok(());
        }
        match error {
            Some(error) => {
                warn!(volume.id = id.as_str(), ?call, ?error, "a call for a cluster volume failed")
            }
            None => info!(volume.id = id.as_str(), ?call, "cluster volume changed"),
        }
        match volume {
            Some(volume) => transaction.update(volume),
            None => transaction.delete::<Volume>(&id),
        }
    });
    if let Err(error) = recorded.await {
        warn!(volume.id = id.as_str(), ?call, %error, "failed to record a call for a cluster volume");
    }
    (id, call)
}

async fn perform(
    store: &Store,
    plugins: &Plugins,
    id: &str,
    call: &Call,
) -> Result<Answer, Failure> {
    let name = store.view().get::<Volume>(id).map(|volume| plugin_name(volume).to_owned());
    let client = Client::connect(plugins.find(&name.ok_or(Failure::Outdated)?)?).await?;
    let claimed = store.update(|transaction| {
        let volume =
            claim(transaction, id, call, client.attaches_for(call))?.ok_or(Failure::Outdated)?;
        let data = |id: &str| Some(transaction.get::<Secret>(id)?.spec.as_ref()?.data.clone());
        let secrets = secret_texts(volume.spec.as_ref().map_or(&[], |spec| &spec.secrets), data)?;
        transaction.update(volume.clone())?;
        Ok::<_, Failure>((volume, secrets))
    });
    let (volume, secrets) = claimed.await?;
    Ok(client.perform(call, volume, secrets).await?)
}

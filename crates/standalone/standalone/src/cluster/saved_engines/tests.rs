use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use parking_lot::{Mutex, MutexGuard};
use serde_json::json;

use super::*;
use crate::api::Manager;
use crate::cluster::reschedule::watch;
use crate::cluster::{Deed, Records};
use crate::hostile::{Answer, engine, honest, new_manager, wait_for, wait_for_rows};
use crate::leadership::Leadership;
use swarm_kv::{Claim, Continuity, Holding, Session, Store, TellHolder, TellValues};

/// An in-memory store without registration or leader election.
#[derive(Debug, Default)]
struct Shelf {
    values: Mutex<BTreeMap<String, String>>,
    is_away: AtomicBool,
    /// A request was refused because the store was unavailable.
    has_refused: AtomicBool,
}

impl Shelf {
    fn count(&self) -> usize {
        self.values.lock().len()
    }

    fn open(&self) -> Result<MutexGuard<'_, BTreeMap<String, String>>, StoreError> {
        if self.is_away.load(Ordering::Relaxed) {
            self.has_refused.store(true, Ordering::Relaxed);
            return Err(refused());
        }
        Ok(self.values.lock())
    }
}

fn refused() -> StoreError {
    StoreError::Refused { store: "shelf".to_owned(), problem: "nobody leads here".to_owned() }
}

#[swarm_base::boxed]
impl Store for Shelf {
    async fn register(&self, _: &Claim) -> Result<(), StoreError> {
        Err(refused())
    }

    async fn put(&self, key: &str, value: &str) -> Result<(), StoreError> {
        self.open()?.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    async fn remove(&self, key: &str) -> Result<(), StoreError> {
        self.open()?.remove(key);
        Ok(())
    }

    async fn values(&self, path: &str) -> Result<Vec<String>, StoreError> {
        let all = self.open()?;
        let below = all.iter().filter(|(key, _)| key.starts_with(&format!("{path}/")));
        Ok(below.map(|(_, value)| value.clone()).collect())
    }

    async fn follow(&self, path: &str, tell: TellValues<'_>) -> StoreError {
        if let Ok(values) = self.values(path).await {
            tell(values, Continuity::Broken);
        }
        refused()
    }

    async fn follow_holder(&self, _: &str, tell: TellHolder<'_>) -> StoreError {
        tell(None);
        refused()
    }

    async fn hold(&self, _: &Claim, _: &mut Option<Session>) -> Result<Holding, StoreError> {
        Err(refused())
    }

    async fn release(&self, _: &Claim, _: Session) -> Result<(), StoreError> {
        Err(refused())
    }
}

/// Starts a manager that loads the saved state from the store.
async fn begin(store: &Arc<Shelf>, addrs: &[&str]) -> Manager {
    let manager = new_manager();
    let [intents, engines] = ["intents", "engines"].map(str::to_owned);
    let records = Records { store: store.clone(), intents, engines };
    manager.cluster.records.set(records).expect("it was not set");
    manager.cluster.recall().await;
    let entries = addrs.iter().map(|addr| HostPort::parse(addr).expect("an address"));
    manager.cluster.set_engines(&entries.collect::<Vec<_>>());
    manager
}

const UP: u8 = 0;
const AWAY: u8 = 1;
/// The engine was restarted, and its container ended with it.
const RESTARTED: u8 = 2;
const EMPTY: u8 = 3;

/// Starts an engine with one container that must be rescheduled if the engine is lost.
async fn engine_in(state: Arc<AtomicU8>) -> String {
    let answer = move |path: &str| {
        let state = state.load(Ordering::Relaxed);
        let mut told = match honest("n", path) {
            _ if state == AWAY => return Answer::Raw(Vec::new()),
            Answer::Json(told) => told,
            other => return other,
        };
        match path.split('?').next().unwrap_or_default() {
            "/networks/bridge" => told = json!({"Id": format!("bridge{}", state / RESTARTED)}),
            "/containers/json" if state == EMPTY => told = json!([]),
            path if path.starts_with("/containers/n") => {
                told["State"]["Running"] = (state == UP).into();
                told["Config"]["Labels"] = json!({"com.docker.swarm.id": "x",
                    "com.docker.swarm.reschedule-policies": "[\"on-node-failure\"]"});
            }
            _ => {}
        }
        Answer::Json(told)
    };
    engine(answer).await.0
}

/// Waits until the store has this many records.
async fn await_records(manager: &Manager, store: &Shelf, count: usize) {
    wait_for("the store to know", async || {
        manager.cluster.save_engines().await;
        (store.count() == count).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_that_all_restart_while_an_engine_is_away_know_what_ran_there() {
    let store = Arc::new(Shelf::default());
    let state = Arc::new(AtomicU8::new(UP));
    let addr = engine_in(state.clone()).await;
    let first = begin(&store, &[&addr]).await;
    wait_for_rows(&first, "Status", |rows| rows == ["Healthy"]).await;
    await_records(&first, &store, 2).await;
    drop(first);
    state.store(AWAY, Ordering::Relaxed);
    let second = begin(&store, &[&addr]).await;
    // It keeps the records of engines that it has not tried yet.
    second.cluster.save_engines().await;
    assert_eq!(store.count(), 2);
    wait_for_rows(&second, "Status", |rows| rows == ["Unhealthy"]).await;
    let found = second.cluster.container("on-n").expect("it is known");
    assert!(found.engine.is_lost() && is_moved(&found) && found.record.should_run());
    assert!(found.record.details.is_some(), "it can be made anew");
    second.cluster.save_engines().await;
    assert_eq!(store.count(), 2);
    state.store(EMPTY, Ordering::Relaxed);
    wait_for_rows(&second, "Status", |rows| rows == ["Healthy"]).await;
    await_records(&second, &store, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_ended_with_its_engine_while_no_manager_ran_was_not_stopped() {
    let store = Arc::new(Shelf::default());
    let state = Arc::new(AtomicU8::new(UP));
    let addr = engine_in(state.clone()).await;
    let first = begin(&store, &[&addr]).await;
    wait_for_rows(&first, "Status", |rows| rows == ["Healthy"]).await;
    await_records(&first, &store, 2).await;
    drop(first);
    state.store(RESTARTED, Ordering::Relaxed);
    let second = begin(&store, &[&addr]).await;
    wait_for_rows(&second, "Status", |rows| rows == ["Healthy"]).await;
    let found = second.cluster.container("on-n").expect("it is known");
    assert!(!found.record.run.is_up() && found.record.is_interrupted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_written_when_it_says_something_else() {
    let store = Arc::new(Shelf::default());
    let state = Arc::new(AtomicU8::new(UP));
    let manager = begin(&store, &[&engine_in(state).await]).await;
    wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"]).await;
    let mut remembered = Remembered::default();
    let count = |remembered: &mut Remembered| {
        let (known, untried) = manager.cluster.known();
        let changes = remembered.changes(&known, &untried);
        let count = changes.len();
        changes.into_iter().for_each(|change| remembered.note(change));
        count
    };
    assert_eq!((count(&mut remembered), count(&mut remembered)), (2, 0));
    let engine = manager.cluster.engines().remove(0);
    let change = |change: fn(&mut Record)| {
        engine.change(|picture| {
            let mut record = Record::clone(picture.containers.values().next().expect("one"));
            change(&mut record);
            picture.put(record);
        });
    };
    // Reading the same state again changes nothing.
    change(|_| {});
    assert_eq!(count(&mut remembered), 0);
    change(|record| record.is_interrupted = true);
    assert_eq!(count(&mut remembered), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_copy_goes_before_the_store_knows_the_other() {
    let store = Arc::new(Shelf::default());
    let removed = Arc::new(Mutex::new(Vec::new()));
    let mut addrs = Vec::new();
    for (name, started) in [("old", "2026-01-01T00:00:00Z"), ("new", "2026-01-02T00:00:00Z")] {
        let store = store.clone();
        let removed = removed.clone();
        let answer = move |path: &str| {
            if path.contains("force=1") {
                let is_early = store.is_away.load(Ordering::Relaxed);
                removed.lock().push((name, is_early));
            }
            let labels = json!({"com.docker.swarm.id": "x",
                "com.docker.swarm.reschedule-policies": "[\"on-node-failure\"]"});
            let id = format!("{name:0<64}");
            match path.split('?').next() {
                Some("/containers/json") => Answer::Json(json!([{"Id": id, "Names": ["/web"],
                    "Labels": labels, "State": "running"}])),
                Some(one) if one.starts_with("/containers/") => Answer::Json(json!({"Id": id,
                    "Created": started, "Config": {"Labels": labels}, "HostConfig": {},
                    "State": {"Running": true, "StartedAt": started}})),
                _ => honest(name, path),
            }
        };
        addrs.push(engine(answer).await.0);
    }
    let manager = begin(&store, &[&addrs[0], &addrs[1]]).await;
    wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"; 2]).await;
    manager.cluster.take_charge().await.expect("a store");
    store.is_away.store(true, Ordering::Relaxed);
    // The store has none of the records.
    manager.cluster.remembered.lock().await.kept = Some(BTreeMap::new());
    let watching = tokio::spawn(watch(manager.cluster.clone(), Leadership::default(), Vec::new()));
    let has_refused = async || store.has_refused.load(Ordering::Relaxed).then_some(());
    wait_for("the store to be asked", has_refused).await;
    store.is_away.store(false, Ordering::Relaxed);
    let first = async || removed.lock().first().copied();
    assert_eq!(wait_for("the copy to be removed", first).await, ("new", false));
    watching.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_primary_reads_the_intents_before_it_acts() {
    let store = Arc::new(Shelf::default());
    let addr = engine_in(Arc::new(AtomicU8::new(UP))).await;
    let first = begin(&store, &[&addr]).await;
    let found = wait_for("a container", async || first.cluster.container("on-n")).await;
    first.cluster.take_charge().await.expect("a store");
    first.cluster.note_intent(&found, Deed::Removing).await.expect("a store");
    let second = begin(&store, &[&addr]).await;
    assert!(!second.cluster.is_in_charge());
    second.cluster.take_charge().await.expect("a store");
    assert!(second.cluster.is_removed(&found));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_primary_keeps_what_the_store_did_not_hear() {
    let store = Arc::new(Shelf::default());
    let state = Arc::new(AtomicU8::new(EMPTY));
    let manager = begin(&store, &[&engine_in(state.clone()).await]).await;
    wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"]).await;
    await_records(&manager, &store, 1).await;
    state.store(UP, Ordering::Relaxed);
    wait_for("a container", async || manager.cluster.container("on-n")).await;
    state.store(AWAY, Ordering::Relaxed);
    wait_for_rows(&manager, "Status", |rows| rows == ["Unhealthy"]).await;
    // As if another manager had been the primary in between.
    manager.cluster.remembered.lock().await.kept = None;
    await_records(&manager, &store, 2).await;
    assert!(manager.cluster.container("on-n").is_some());
}

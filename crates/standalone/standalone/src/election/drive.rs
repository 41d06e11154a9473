//! Runs an [`Election`] with the real store, clock and log.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::{Action, Election, Event};
use crate::clock::{self, Moment};
use crate::leadership::Leadership;
use swarm_kv::{Claim, Holding, Session, Store, StoreError};

/// Timeout of an attempt. It is also limited to a quarter of the lock's TTL, so that there is time for another attempt.
const ATTEMPT_MAX: Duration = Duration::from_secs(3);
/// Timeout for releasing the lock when the manager shuts down.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before the watch is restarted after an error.
const WATCH_RETRY: Duration = Duration::from_millis(300);
/// Maximum length of a sleep: timers stop while the machine is suspended, but the clock for deadlines does not.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// The session with the store. It is shared, so that an attempt that times out leaves the session as the store knows
/// it.
type SharedSession = Arc<Mutex<Option<Session>>>;
/// The result of an attempt, with the time when it started.
type Made = (Moment, Result<Holding, AttemptError>);

/// Why an attempt to hold the lock has no answer.
#[derive(Debug, thiserror::Error)]
enum AttemptError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the store does not answer")]
    TimedOut,
    #[error(transparent)]
    Ended(#[from] tokio::task::JoinError),
}

/// Takes part in the election until stopped, then releases the lock.
pub(crate) async fn campaign(
    store: Arc<dyn Store>,
    claim: Claim,
    leadership: Leadership,
    stop: CancellationToken,
) {
    let session = SharedSession::default();
    let (tell, mut told) = watch::channel(None);
    let watching =
        AbortOnDropHandle::new(tokio::spawn(follow(store.clone(), claim.key.clone(), tell)));
    let mut election = Election::new(claim.value.clone());
    let mut attempt: Option<AbortOnDropHandle<Made>> = None;
    let mut is_failing = false;
    tracing::info!("Leader Election: Cluster leadership lost");
    loop {
        let event = tokio::select! {
            () = stop.cancelled() => break,
            Ok(()) = told.changed() => Event::Seen(told.borrow_and_update().clone()),
            (asked_at, made) = ended(&mut attempt) => {
                // Log a lasting failure only once.
                if let Some(error) = made.as_ref().err().filter(|_| !is_failing) {
                    tracing::error!("Leader Election: {error}");
                }
                is_failing = made.is_err();
                Event::Answer { asked_at, holding: made.ok() }
            }
            () = sleep_until(election.next_wake()) => Event::Woken,
        };
        let actions = election.step(clock::now(), event);
        // Publish the new role before anything else, so that requests see it at once.
        leadership.set(election.standing());
        for action in actions {
            match action {
                Action::Attempt => {
                    let made = make(store.clone(), claim.clone(), session.clone());
                    attempt = Some(AbortOnDropHandle::new(tokio::spawn(made)));
                }
                Action::Acquired => tracing::info!("Leader Election: Cluster leadership acquired"),
                Action::Lost => tracing::info!("Leader Election: Cluster leadership lost"),
                Action::Elected(leader) => tracing::info!("New leader elected: {leader}"),
            }
        }
    }
    leadership.set(crate::leadership::ElectionState::default());
    drop((attempt, watching));
    let Some(session) = session.lock().await.take() else { return };
    match tokio::time::timeout(RELEASE_TIMEOUT, store.release(&claim, session)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::error!("Leader Election: failed to release the lock: {error}"),
        Err(_) => tracing::error!("Leader Election: releasing the lock timed out"),
    }
}

/// Waits for the current attempt to end; forever if there is none.
async fn ended(attempt: &mut Option<AbortOnDropHandle<Made>>) -> Made {
    let Some(made) = attempt else { return std::future::pending().await };
    let ended = made.await;
    *attempt = None;
    ended.unwrap_or_else(|error| (Moment::ZERO, Err(error.into())))
}

async fn make(store: Arc<dyn Store>, claim: Claim, session: SharedSession) -> Made {
    let asked_at = clock::now();
    let limit = (claim.ttl / 4).min(ATTEMPT_MAX);
    let mut session = session.lock().await;
    let made = match tokio::time::timeout(limit, store.hold(&claim, &mut session)).await {
        Ok(made) => made.map_err(AttemptError::Store),
        Err(_) => Err(AttemptError::TimedOut),
    };
    (asked_at, made)
}

async fn sleep_until(moment: Option<Moment>) {
    let left = moment.map_or(SLEEP_MAX, |moment| moment.saturating_sub(clock::now()));
    tokio::time::sleep(left.min(SLEEP_MAX)).await;
}

/// Reports who holds the lock, forever.
async fn follow(store: Arc<dyn Store>, key: String, tell: watch::Sender<Option<String>>) {
    let mut said = String::new();
    loop {
        let mut answered = false;
        let error = store
            .follow_holder(&key, &mut |holder| {
                answered = true;
                tell.send_replace(holder);
            })
            .await;
        let error = error.to_string();
        if answered || error != said {
            tracing::error!(
                "Leader Election: watch leader channel closed, the store may be unavailable... ({error})"
            );
        }
        said = error;
        tokio::time::sleep(WATCH_RETRY).await;
    }
}

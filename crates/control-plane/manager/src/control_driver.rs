//! Runs the control loops on the leader whenever something has changed or a loop's timer is due.
//!
//! The store's [`LoopDriver`] implements a cycle. The crates `orchestrator`, `allocator` and `scheduler` contain the
//! decisions.

use swarm_store::{ControlLoop, Error, LoopDriver, Rest, Rewind, Store};
use tracing::{debug, error, warn};

/// Runs `loops` until this manager loses leadership. This blocks its thread for up to seconds at a time.
pub(crate) async fn run(store: Store, mut loops: Vec<Box<dyn ControlLoop>>) {
    store.attach_feed();
    let mut driver = LoopDriver::default();
    let mut followed = store.followed();
    loop {
        if let Some((tables, now)) = driver.start(&store) {
            // The loops start in each term, and after the clock was set back.
            if let Some(rewind) = Rewind::of(&tables, now) {
                warn!("a leader's clock was ahead of this one; moving the stored times back");
                if let Err(error) = rewind.write(&store).await {
                    debug!(%error, "failed to move the stored times back");
                    break;
                }
                driver.restart();
                continue;
            }
            driver.catch_up(&mut loops, (tables, now));
        }
        let version = *followed.borrow_and_update();
        loops.iter_mut().for_each(|control_loop| control_loop.observe_followers(version));
        let cycle = store
            .propose_in_turn(|transaction| {
                let rest = driver.cycle(&mut loops, transaction);
                Ok::<_, Error>((rest, transaction.version()))
            })
            .await;
        let rest = match cycle {
            Ok(((rest, version), committed)) => {
                if let Some(committed) = committed
                    && !matches!(committed.await, Ok(Ok(())))
                {
                    break;
                }
                if rest != Rest::AT_ONCE && rest != Rest::Unsettled {
                    store.note_settled(version);
                }
                rest
            }
            Err(Error::NotLeader) => break,
            Err(error) => {
                error!(%error, "the control loops failed to write");
                driver.restart();
                Rest::Unsettled
            }
        };
        let due = async {
            match rest.length() {
                Some(length) => tokio::time::sleep(length).await,
                None => std::future::pending().await,
            }
        };
        let awaits_followers = loops.iter().any(|control_loop| control_loop.awaits_followers());
        tokio::select! {
            () = due => {}
            () = store.fed(), if rest != Rest::Unsettled => {}
            _ = followed.changed(), if rest != Rest::Unsettled && awaits_followers => {}
        }
    }
    store.detach_feed();
    debug!("the control loops ended because leadership was lost");
}

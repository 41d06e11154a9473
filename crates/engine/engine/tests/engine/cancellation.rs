//! Abandons each change of a container at each of its awaits, and checks that the change still ends.

use std::pin::Pin;
use std::task::Poll;

use futures::FutureExt as _;
use swarm_engine::CommitOptions;

use super::*;

/// How a caller stops waiting.
#[derive(Debug, Clone, Copy)]
enum Desertion {
    Drops,
    /// It keeps the future, as a `select!` does while one of its branches waits.
    StopsPolling,
}

/// Polls a future until it has returned `Pending` this often. Returns whether it has ended before that.
async fn advance(mut future: Pin<&mut impl Future>, mut awaits: u32) -> bool {
    std::future::poll_fn(|context| {
        awaits -= 1;
        let has_ended = future.as_mut().poll(context).is_ready();
        if has_ended || awaits == 0 { Poll::Ready(has_ended) } else { Poll::Pending }
    })
    .await
}

/// Takes a container through its life, and deserts every change at this await. Returns whether no change had so many.
async fn live(engine: &Engine, desertion: Desertion, awaits: u32) -> bool {
    let body = ContainerCreateBody { cmd: sh("exec sleep 1000"), ..body(HostConfig::default()) };
    let at_once = StopOptions::within(Some(0));
    let commit = CommitOptions { pause: true, ..CommitOptions::default() };
    // Each change has its last event, and the status in which it leaves the container `app`.
    let changes = [
        (engine.create(Some("new".to_owned()), body).map(drop).boxed(), "create", ""),
        (engine.rename("new", "app").map(drop).boxed(), "rename", "created"),
        (engine.start("app").map(drop).boxed(), "start", "running"),
        (engine.pause("app").map(drop).boxed(), "pause", "paused"),
        (engine.unpause("app").map(drop).boxed(), "unpause", "running"),
        (engine.commit("app", commit, Ok).map(drop).boxed(), "commit", "running"),
        (engine.restart("app", &at_once).map(drop).boxed(), "restart", "running"),
        (engine.stop("app", &at_once).map(drop).boxed(), "stop", "exited"),
        (engine.start("app").map(drop).boxed(), "start", "running"),
        (engine.kill("app", None).map(drop).boxed(), "die", "exited"),
        (engine.start("app").map(drop).boxed(), "start", "running"),
        (engine.remove("app", true, true).map(drop).boxed(), "destroy", ""),
    ];
    let mut kept = Vec::new();
    let mut have_all_ended = true;
    for (mut change, action, expect) in changes {
        let events = engine.events().subscribe(None, None);
        have_all_ended &= advance(Pin::new(&mut change), awaits).await;
        match desertion {
            Desertion::Drops => drop(change),
            Desertion::StopsPolling => kept.push(change),
        }

        let case = format!("{action}, {desertion:?} at await {awaits}");
        let ended = events.any(|event| std::future::ready(event.action.as_deref() == Some(action)));
        assert_eq!(tokio::time::timeout(TIMEOUT, ended).await, Ok(true), "{case}");
        let status = engine.inspect("app").ok().and_then(|container| container.state?.status);
        assert_eq!(status.map_or_default(|status| status.to_string()), expect, "{case}");
    }
    have_all_ended
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_ends_whoever_stops_waiting() {
    let Some(fixture) = Fixture::open().await else { return };
    for desertion in [Desertion::Drops, Desertion::StopsPolling] {
        let mut awaits = 1;
        while !live(&fixture.engine, desertion, awaits).await {
            awaits += 1;
        }
    }
    for directory in ["data/containers", "data/overlay", "exec/containers"] {
        let left =
            std::fs::read_dir(fixture.directory.path().join(directory)).expect("a directory");
        assert_eq!(left.count(), 0, "{directory}");
    }
}

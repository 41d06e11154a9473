//! Users' commands and the watchdog, with engines that fail at the worst moment.

use parking_lot::{Mutex, MutexGuard};
use serde_json::json;

use super::*;
use crate::api::Manager;
use crate::engine::{Depth, read_all};
use crate::hostile::{Answer, ask, engine, honest, manager, wait_for, wait_for_rows};

/// The state of an engine with one copy of the container `web`.
#[derive(Debug, Default)]
struct State {
    is_up: bool,
    is_gone: bool,
    is_away: bool,
    is_unreadable: bool,
    boot: u32,
    /// What the engine sends after a change, in place of the right answer.
    answer: Option<&'static str>,
    /// The engine fails right after it has answered a change.
    fails_next: bool,
}

#[derive(Debug, Clone, Default)]
struct Fake(Arc<Mutex<State>>);

impl Fake {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    fn answer(&self, number: usize, path: &str) -> Answer {
        let mut state = self.state();
        let id = format!("{number:a<64}");
        let time = format!("202{number}-01-01T00:00:00Z");
        let labels = json!({"com.docker.swarm.id": "x",
            "com.docker.swarm.reschedule-policies": "[\"on-node-failure\"]"});
        let path = path.split('?').next().unwrap_or_default();
        Answer::Json(match (path, path.strip_prefix(&format!("/containers/{id}"))) {
            _ if state.is_away => return Answer::Raw(Vec::new()),
            ("/networks/bridge", _) => json!({"Id": state.boot.to_string()}),
            ("/containers/json", _) if state.is_gone => json!([]),
            ("/containers/json", _) => json!([{"Id": id, "Names": ["/web"], "Labels": labels,
                "State": if state.is_up { "running" } else { "exited" }}]),
            (_, None) => return honest(&format!("node{number}"), path),
            _ if state.is_gone => return Answer::Raw(NOT_FOUND.into()),
            (_, Some("/json")) if state.is_unreadable => json!({}),
            (_, Some("/json")) => json!({"Id": id, "Created": time, "Config": {"Labels": labels},
                "State": {"Running": state.is_up, "StartedAt": time}}),
            _ if state.answer == Some(REFUSED) => return Answer::Raw(REFUSED.into()),
            (_, Some(verb)) => {
                (state.is_up, state.is_gone) = (verb == "/start", verb.is_empty());
                state.is_away = state.fails_next;
                return Answer::Raw(state.answer.unwrap_or(DONE).into());
            }
        })
    }
}

const DONE: &str = "HTTP/1.1 204 No Content\r\n\r\n";
const NOT_FOUND: &str = "HTTP/1.1 404 Not Found\r\n\r\n";
const REFUSED: &str = "HTTP/1.1 409 Conflict\r\n\r\n";

/// A manager of engines that each run a copy, the oldest first.
async fn pool<const N: usize>() -> (Manager, [Fake; N]) {
    let fakes: [Fake; N] = std::array::from_fn(|_| Fake::default());
    let mut addrs = Vec::new();
    for (number, fake) in fakes.iter().cloned().enumerate() {
        fake.state().is_up = true;
        addrs.push(engine(move |path| fake.answer(number, path)).await.0);
    }
    let manager = manager(&addrs.iter().map(String::as_str).collect::<Vec<_>>());
    wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"; N]).await;
    (manager, fakes)
}

async fn send(manager: &Manager, method: &str, rest: &str) -> u16 {
    let request = http::Request::builder().method(method).uri(format!("/containers/web{rest}"));
    manager.serve(request.body("".into()).expect("a request")).await.status().as_u16()
}

/// Makes one pass of the watchdog.
async fn look(manager: &Manager) {
    let mut watchdog = Watchdog {
        cluster: manager.cluster.clone(),
        leadership: Leadership::default(),
        attempts: Attempts::default(),
        outlook: Outlook::new(Vec::new()),
        namesakes: NameConflicts::default(),
    };
    watchdog.look().await;
}

async fn look_until(manager: &Manager, is_done: impl Fn() -> bool) {
    wait_for("the watchdog", async || {
        look(manager).await;
        is_done().then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_command_does_not_go_to_a_copy_that_is_just_gone() {
    for (method, rest) in [("DELETE", "?force=1"), ("POST", "/stop")] {
        let (manager, [old, new]) = pool().await;
        new.state().is_gone = true;
        assert_eq!(send(&manager, method, rest).await, 204, "{method}");
        assert!(!old.state().is_up, "{method}");
    }
}

#[tokio::test]
async fn a_removal_reaches_all_copies_whatever_becomes_of_its_answer() {
    for (answer, expect) in [(DONE, 204), (NOT_FOUND, 204), ("", 500)] {
        let (manager, [old, new]) = pool().await;
        new.state().answer = Some(answer);
        assert_eq!(send(&manager, "DELETE", "?force=1").await, expect, "{answer}");
        assert_eq!(send(&manager, "POST", "/start").await, 404, "{answer}");
        look_until(&manager, || old.state().is_gone).await;
    }
}

#[tokio::test]
async fn a_refused_command_ends_no_copy() {
    for (method, rest) in [("DELETE", "?force=1"), ("DELETE", ""), ("POST", "/stop")] {
        let (manager, [old, new]) = pool().await;
        new.state().answer = Some(REFUSED);
        assert_eq!(send(&manager, method, rest).await, 409);
        new.state().answer = None;
        look_until(&manager, || new.state().is_gone).await;
        assert!(old.state().is_up, "{method} {rest}");
    }
}

#[tokio::test]
async fn the_watchdog_leaves_a_container_alone_while_a_user_changes_it() {
    let (manager, [_, new]) = pool().await;
    let lock = manager.cluster.lock_for_user("x").await;
    look(&manager).await;
    assert!(new.state().is_up);
    drop(lock);
    look_until(&manager, || new.state().is_gone).await;
}

#[tokio::test]
async fn what_ended_with_its_engine_is_started_although_an_inspection_failed() {
    let (manager, [fake]) = pool().await;
    *fake.state() = State { boot: 1, is_unreadable: true, ..State::default() };
    read_all(&manager.cluster.engines()[0], Depth::Full).await.expect("the engine answers");
    fake.state().is_unreadable = false;
    look_until(&manager, || fake.state().is_up).await;
}

#[tokio::test]
async fn a_start_is_not_confirmed_before_the_manager_has_seen_its_result() {
    let (manager, [fake]) = pool().await;
    assert_eq!(send(&manager, "POST", "/stop").await, 204);
    fake.state().fails_next = true;
    assert_eq!(send(&manager, "POST", "/start").await, 500);
}

#[tokio::test]
async fn only_a_replica_on_another_machine_vouches_for_the_link() {
    let (manager, [_]) = pool().await;
    let engine = manager.cluster.engines().remove(0);
    let begin = Instant::now();
    for is_remote in [false, true] {
        ask(&manager, &format!("/engines/{}?remote={is_remote}", engine.addr())).await;
        assert_eq!(manager.cluster.has_witness(begin), is_remote);
    }
    assert!(!manager.cluster.has_witness(Instant::now() + Duration::from_secs(4)));
}

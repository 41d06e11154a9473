//! Delays answers about the pool until a manager that has just started knows it. A list without the containers of
//! engines that it has not reached yet would look as if they were gone, and a load balancer that relies on it would
//! drop them all.

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::Instant;

use super::Cluster;
use crate::engine::Engine;

/// How long a request waits for discovery to list the engines.
const DISCOVERY_PATIENCE: Duration = Duration::from_secs(3);
/// How long engines that hang can delay the others. A thousand healthy engines are scanned sooner.
const ENGINES_PATIENCE: Duration = Duration::from_secs(10);
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Discovery has not listed any engines yet.
#[derive(Debug, Clone, Error)]
#[error("The engines of this cluster are not known yet: the discovery service has not answered{}", in_brackets(.cause.as_deref()))]
pub(crate) struct NotDiscovered {
    cause: Option<String>,
}

fn in_brackets(cause: Option<&str>) -> String {
    cause.map_or_default(|cause| format!(" ({cause})"))
}

/// The progress of the initial scan.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum InitialScan {
    #[default]
    Undiscovered,
    /// Discovery listed the engines at this time.
    Discovered(Instant),
    Over,
}

impl InitialScan {
    /// Discovery has not listed any engines yet.
    pub(super) fn is_undiscovered(self) -> bool {
        matches!(self, Self::Undiscovered)
    }

    /// Notes that discovery has listed the engines.
    pub(super) fn discovered(&mut self) {
        if matches!(self, Self::Undiscovered) {
            *self = Self::Discovered(Instant::now());
        }
    }
}

impl Cluster {
    /// Waits until each engine was reached once, or has failed to answer.
    ///
    /// # Errors
    /// [`NotDiscovered`], if discovery has not even listed the engines.
    pub(crate) async fn first_look(&self) -> Result<(), NotDiscovered> {
        let asked_at = Instant::now();
        loop {
            match self.look_first() {
                InitialScan::Over => return Ok(()),
                InitialScan::Undiscovered if asked_at.elapsed() >= DISCOVERY_PATIENCE => {
                    return Err(NotDiscovered { cause: self.discovery_error() });
                }
                _ => tokio::time::sleep(LOOK_INTERVAL).await,
            }
        }
    }

    /// The address of an engine that does not answer and never did.
    pub(crate) fn never_reached(&self) -> Option<String> {
        let is_unknown =
            |engine: &Arc<Engine>| engine.was_tried() && !engine.is_healthy() && !engine.is_lost();
        self.engines().into_iter().find(is_unknown).map(|engine| engine.addr().to_owned())
    }

    fn look_first(&self) -> InitialScan {
        let mut state = self.state.lock();
        if let InitialScan::Discovered(at) = state.first_look
            && (at.elapsed() >= ENGINES_PATIENCE
                || state.engines.values().all(|watched| watched.engine.was_tried()))
        {
            state.first_look = InitialScan::Over;
        }
        state.first_look
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use crate::hostile::{
        Answer, ask, engine, honest, manager, names, new_manager, wait_for, wait_for_rows,
    };

    #[tokio::test]
    async fn a_manager_without_discovery_says_nothing_of_its_pool() {
        let manager = new_manager();
        assert_eq!(ask(&manager, "/info").await["ServerVersion"], "swarm/1.2.9");
        let refused = ask(&manager, "/containers/json").await;
        assert!(refused.as_str().is_some_and(|said| said.contains("not known yet")), "{refused}");
        manager.cluster.set_engines(&[]);
        assert_eq!(ask(&manager, "/containers/json").await, serde_json::json!([]));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_container_is_not_gone_while_it_may_be_on_an_engine_that_was_never_reached() {
        let (known, _) = engine(|path| honest("known", path)).await;
        // Nothing listens on that port.
        let manager = manager(&[&known, "127.0.0.1:1"]);
        wait_for_rows(&manager, "Status", |rows| rows.contains(&"Healthy".to_owned())).await;
        wait_for("three attempts", async || manager.cluster.never_reached()).await;
        for (method, path, expect) in [
            ("GET", "/containers/web/json", 404),
            ("DELETE", "/containers/web", 500),
            ("POST", "/containers/web/stop", 500),
            ("POST", "/containers/on-known/stop", 200),
        ] {
            let request = http::Request::builder().method(method).uri(path).body("".into());
            let answer = manager.serve(request.expect("a request")).await;
            assert_eq!(answer.status(), expect, "{method} {path}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_first_list_has_the_containers_of_all_engines_that_answer() {
        let (prompt, _) = engine(|path| honest("prompt", path)).await;
        let failures = AtomicU32::new(0);
        let (late, _) = engine(move |path| match failures.fetch_add(1, Ordering::Relaxed) {
            0 | 1 => Answer::Raw(Vec::new()),
            _ => honest("late", path),
        })
        .await;
        // Nothing listens on that port.
        let manager = manager(&[&prompt, &late, "127.0.0.1:1"]);
        let mut names = names(&manager).await;
        names.sort();
        assert_eq!(names, ["/late/on-late", "/prompt/on-prompt"]);
    }
}

//! Decides when a service's rollout has run out of time, or needs a restart or a rollback.

use std::mem::replace;
use std::time::Duration;

use crate::progress::Verdict;

#[derive(Debug, PartialEq)]
pub(crate) enum Intervention {
    /// `docker compose up` starts stopped containers too.
    Restart,
    Rollback,
}

/// Times count from the start of the rollout. Each intervention happens once at most.
#[derive(Default)]
pub(crate) struct Course {
    timeout: Duration,
    /// When the service last served or was rolled back.
    waits_since: Duration,
    is_restarted: bool,
    is_rolled_back: bool,
}

impl Course {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, ..Self::default() }
    }

    pub(crate) fn step(
        &mut self,
        now: Duration,
        verdict: Verdict,
        needs_rollback: bool,
    ) -> (Verdict, Option<Intervention>) {
        let is_late = now > self.waits_since + self.timeout;
        let failed = |text: &str| (Verdict::Failed(text.to_owned()), None);
        match verdict {
            Verdict::Waiting(text) if is_late => failed(&format!("--timeout has passed ({text})")),
            Verdict::Stopped if is_late => failed("its tasks don't start again"),
            Verdict::Stopped if !replace(&mut self.is_restarted, true) => {
                (verdict, Some(Intervention::Restart))
            }
            Verdict::Failed(text) if needs_rollback && !replace(&mut self.is_rolled_back, true) => {
                self.waits_since = now;
                (Verdict::Waiting(text), Some(Intervention::Rollback))
            }
            Verdict::Serves(_) if self.is_rolled_back => failed("the update was rolled back"),
            Verdict::Serves(_) => {
                self.waits_since = now;
                (verdict, None)
            }
            _ => (verdict, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_gets_its_own_time_and_ends_as_a_failure() {
        let mut course = Course::new(Duration::from_secs(10));
        let mut step = |second, verdict| course.step(Duration::from_secs(second), verdict, true);
        let waiting = Verdict::Waiting(String::new());
        let failed = Verdict::Failed(String::new());
        assert_eq!(step(9, failed.clone()), (waiting.clone(), Some(Intervention::Rollback)));
        assert_eq!(step(15, waiting.clone()), (waiting, None));
        assert_eq!(step(16, failed.clone()), (failed, None));
        assert!(matches!(step(17, Verdict::Serves(String::new())), (Verdict::Failed(_), None)));
    }
}

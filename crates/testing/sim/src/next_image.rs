//! Simulates how an agent fetches the `next_image` of a task, beside the task's own operations.

use crate::env::{Env, Timer};
use crate::worker::Worker;

impl Worker {
    /// Begins a fetch if the task's status doesn't answer its `next_image`.
    pub(crate) fn begin_fetch(&mut self, env: &mut Env, id: &str) {
        let Some(agent) = &mut self.agent else { return };
        let Some(driven) = agent.driven.get(id) else { return };
        if driven.task.next_image == driven.status.fetched_image {
            return;
        }
        agent.work_last += 1;
        let work = agent.work_last;
        agent.fetches.insert(work, id.to_owned());
        let pause = env.random.millis(5, 3000);
        self.timer(env, pause, Timer::Work(work));
    }

    /// Reports the end of a fetch.
    pub(crate) fn finish_fetch(&mut self, env: &mut Env, id: &str) {
        let Some(agent) = &mut self.agent else { return };
        let Some(driven) = agent.driven.get_mut(id) else { return };
        let request = driven.task.next_image.clone();
        let is_absent = request.as_ref().is_some_and(|it| it.reference.starts_with("absent:"));
        driven.status.fetched_image = request;
        driven.status.fetch_error = if is_absent { "No such image" } else { "" }.to_owned();
        agent.reports.report(id, driven.status.clone());
        self.report(env);
    }
}

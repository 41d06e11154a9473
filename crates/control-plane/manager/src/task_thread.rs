//! Runs a task on a thread of its own.
//!
//! The runtime's workers take tasks in turn, and a leader has several for each node. As one of them, work that goes from
//! commit to commit would wait behind thousands at each step. A thread wakes at once. The streams to the nodes then find
//! more changes at a time, so a busy leader sends fewer and larger messages.

use std::io;
use std::thread;

use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

/// The task is cancelled when this is dropped.
#[derive(Debug)]
pub(crate) struct TaskThread {
    /// Dropping this cancels the task.
    wanted: Option<oneshot::Sender<()>>,
    /// Closes when the task has been dropped.
    running: watch::Receiver<()>,
}

impl TaskThread {
    /// The task uses the timers and sockets of the current runtime.
    pub(crate) fn spawn(
        name: &str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Self> {
        let runtime = Handle::current();
        let (wanted, cancelled) = oneshot::channel();
        let (is_running, running) = watch::channel(());
        // The future is large, and would be copied on the thread's stack.
        let task = Box::pin(task);
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = cancelled => {}
                    () = task => {}
                }
            });
            drop(is_running);
        })?;
        Ok(Self { wanted: Some(wanted), running })
    }

    /// Cancels the task at its next `await`.
    pub(crate) fn cancel(&mut self) {
        self.wanted = None;
    }

    /// Waits until the task has finished, has panicked, or has been cancelled.
    pub(crate) async fn ended(&mut self) {
        // Nothing is ever sent. The channel only closes.
        let _ = self.running.changed().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn the_task_runs_while_the_runtime_is_busy() {
        let (ask, asked) = oneshot::channel();
        let (answer, answered) = mpsc::channel();
        let task = async move { answer.send(asked.await).expect("the test waits") };
        let _thread = TaskThread::spawn("test", task).expect("a thread");
        ask.send(7).expect("the task waits");
        // This blocks the runtime's only thread.
        assert_eq!(answered.recv_timeout(Duration::from_secs(60)), Ok(Ok(7)));
    }

    #[tokio::test]
    async fn a_cancelled_task_has_released_everything_when_it_has_ended() {
        let resource = Arc::new(());
        let held = resource.clone();
        let task = async move {
            std::future::pending::<()>().await;
            drop(held);
        };
        let mut thread = TaskThread::spawn("test", task).expect("a thread");
        thread.cancel();
        thread.ended().await;
        assert_eq!(Arc::strong_count(&resource), 1);
    }

    #[tokio::test]
    async fn a_panic_ends_the_task() {
        let mut thread = TaskThread::spawn("test", async { panic!("a bug") }).expect("a thread");
        thread.ended().await;
        thread.ended().await;
    }
}

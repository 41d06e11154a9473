//! Sends signals to a container (`docker kill`).

use swarm_base::error::{Error, Result};
use swarm_blocking::to_completion;

use super::stop::await_auto_removal;
use crate::container::stopping::stop_signal;
use crate::container::{Record, signal};
use crate::engine::Engine;
use crate::shim_client::is_silence;

impl Engine {
    /// Sends a signal to the container's init process (`SIGKILL` by default). A container that is killed this way
    /// counts as stopped by the user, so `unless-stopped` does not start it again.
    #[swarm_base::boxed]
    pub async fn kill(&self, reference: &str, signal: Option<&str>) -> Result<()> {
        let engine = self.clone();
        let reference = reference.to_owned();
        let signal = signal.map(str::to_owned);
        to_completion(async move { engine.run_kill(&reference, signal.as_deref()).await }).await
    }

    async fn run_kill(&self, reference: &str, signal: Option<&str>) -> Result<()> {
        let number = match signal.filter(|s| !s.is_empty()) {
            Some(signal) => signal::parse(signal)?,
            None => libc::SIGKILL,
        };

        let container = self.container(reference).map_err(|error| {
            let message = format!("cannot kill container: {reference}: {error}");
            Error::new(error.class(), message).with_source(error)
        })?;
        let not_running = || {
            Error::conflict(format!(
                "cannot kill container: {reference}: container {} is not running",
                container.id
            ))
        };
        let shim = container.shim().filter(|_| container.read(Record::is_running));
        let shim = shim.ok_or_else(not_running)?;

        // The stop is recorded before the signal is sent, since the restart policy reads it when the container ends.
        let stop_signal = container.read(stop_signal);
        if number == libc::SIGKILL || number == stop_signal {
            container.update_or_retry(true, |record| record.manually_stopped = true);
        }

        // A restart policy may start the container again at once, so the wait below compares the number of exits.
        let mut progress = container.progress.subscribe();
        let exits = progress.borrow().exits;
        match shim.kill(number).await {
            Ok(()) => {}
            Err(error) if error.raw_os_error() == Some(libc::ESRCH) => return Err(not_running()),
            Err(error) if number == libc::SIGKILL && is_silence(&error) => {
                self.resume(&container).await?;
                self.kill_without_shim(&container).await?;
            }
            Err(error) => {
                let message = format!("cannot kill container: {reference}: {error}");
                return Err(Error::system(message).with_source(error));
            }
        }
        container.publish(&self.inner.events, "kill", &[("signal", number.to_string())]);

        // As in Docker, a container with a stop signal of its own stays paused after other signals.
        let has_own =
            container.read(|r| r.config.stop_signal.as_ref().is_some_and(|s| !s.is_empty()));
        if number == libc::SIGKILL || number == stop_signal || !has_own {
            self.resume(&container).await?;
        }

        if number == libc::SIGKILL {
            self.kill_if_barred(&container);
            let _ = progress.wait_for(|p| p.exits > exits || p.has_ended()).await;
            await_auto_removal(&container).await;
        }
        Ok(())
    }
}

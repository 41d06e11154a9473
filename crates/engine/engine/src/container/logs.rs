//! Reads a container's log (`docker logs`): tail, since, until, follow. `log_files` reads the files.
//!
//! The shim writes the log; this module only reads it. Following polls the file, since the writer is another process,
//! and ends with the container.

mod log_archives;
pub(crate) mod log_attributes;
mod log_choice;
pub(crate) mod log_config;
pub(crate) mod log_entry;
mod log_files;
mod log_lines;

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, TryStreamExt as _, stream};
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::on_thread;
use swarm_docker_values::timestamp;
use tokio::sync::mpsc;

use self::log_entry::{LogEntry, LogOptions};
use self::log_files::{LogFiles, SET_BACK_NANOS_MAX};
use super::Container;

/// How often a followed log is polled.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(50);
/// How many blocks are read ahead of a slow reader.
const BLOCKS_AHEAD_MAX: usize = 1;

impl Container {
    /// Reads the log as a stream, oldest line first.
    pub(crate) fn logs(
        self: Arc<Self>,
        options: LogOptions,
    ) -> Result<impl Stream<Item = Result<LogEntry>> + Send + 'static + use<>> {
        if self.read(|record| log_config::rotation(record.host.log_config.as_ref()))?.is_none() {
            let message = "configured logging driver does not support reading";
            return Err(Error::new(ErrorClass::NotImplemented, message));
        }
        // Opened before the client gets an answer, since it may remove the container and then read the stream.
        let path = self.log_path();
        let files =
            LogFiles::open(path.clone(), options.follow).map_err(io_error(path.display()))?;
        let (sender, mut receiver) = mpsc::channel(BLOCKS_AHEAD_MAX);
        tokio::spawn(async move {
            if let Err(error) = read_all(self, files, options, &sender).await {
                let _ = sender.send(Err(error)).await;
            }
        });
        let blocks = stream::poll_fn(move |context| receiver.poll_recv(context));
        Ok(blocks.map_ok(|entries| stream::iter(entries.into_iter().map(Ok))).try_flatten())
    }
}

type Entries = mpsc::Sender<Result<Vec<LogEntry>>>;

async fn read_all(
    container: Arc<Container>,
    mut files: LogFiles,
    options: LogOptions,
    out: &Entries,
) -> Result<()> {
    let path = container.log_path();
    let failed = move |error| io_error(path.display())(error);
    let wanted = options.clone();
    let reader = out.clone();
    let skip = move || {
        if let Some(since) = wanted.since_nanos {
            files.skip_to_time(since)?;
        }
        if let Some(tail) = wanted.tail {
            files.skip_to_last(tail, |entry| wanted.passes(entry), || !reader.is_closed())?;
        }
        Ok(files)
    };
    let mut files = on_thread(skip).await?.map_err(&failed)?;
    // No line after one that is later than this can be within the requested time.
    let last_nanos = options.until_nanos.map(|until| until.saturating_add(SET_BACK_NANOS_MAX));
    loop {
        // Check this before reading, so that the last lines are read after the container has ended.
        let ended = container.progress.borrow().has_ended();
        // Read only as much as the receiver takes, and nothing once it is gone.
        while !out.is_closed() {
            let (rest, block) = on_thread(move || {
                let block = files.next_block();
                (files, block)
            })
            .await?;
            files = rest;
            let Some(mut entries) = block.map_err(&failed)? else { break };
            let end =
                last_nanos.and_then(|last| entries.iter().position(|it| it.time_nanos > last));
            entries.truncate(end.unwrap_or(entries.len()));
            entries.retain(|entry| options.passes(entry));
            if out.send(Ok(entries)).await.is_err() || end.is_some() {
                return Ok(());
            }
        }
        let is_over = options.until_nanos.is_some_and(|until| timestamp::now_nanos() > until);
        if !options.follow || ended || is_over {
            return Ok(());
        }
        tokio::select! {
            () = tokio::time::sleep(FOLLOW_INTERVAL) => {}
            () = out.closed() => return Ok(()),
        }
    }
}

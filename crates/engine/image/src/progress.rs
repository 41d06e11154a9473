//! Docker's progress stream: JSON lines that `docker load` and `docker pull` show as progress bars.
//!
//! Mirrors moby's `jsonmessage.JSONMessage`.

use std::io::{self, Read, Write};

use bollard_stubs::models::ProgressDetail;
use serde::Serialize;
use tokio::sync::mpsc;

/// Enough for a burst of lines from an image with many layers. A slower reader slows the work down.
const QUEUE_LINES_MAX: usize = 256;

/// A line of the stream.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Message {
    /// Text to print unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    /// The current step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// The step's progress.
    #[serde(rename = "progressDetail", skip_serializing_if = "Option::is_none")]
    pub progress_detail: Option<ProgressDetail>,
    /// What the step works on, such as a layer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// A result for programs, such as the digest of a push.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aux: Option<serde_json::Value>,
    /// Why it failed.
    #[serde(rename = "errorDetail", skip_serializing_if = "Option::is_none")]
    pub error_detail: Option<ErrorDetail>,
    /// The error as plain text, for old clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The reason for a failure that occurs after the response's status has been sent.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct ErrorDetail {
    /// The text.
    pub message: String,
}

impl Message {
    /// Text to print unchanged.
    pub fn stream(text: impl Into<String>) -> Self {
        Self { stream: Some(text.into()), ..Self::default() }
    }

    /// A status line.
    pub fn status(text: impl Into<String>) -> Self {
        Self { status: Some(text.into()), ..Self::default() }
    }

    /// A status line about one object.
    pub fn of(id: impl Into<String>, status: impl Into<String>) -> Self {
        Self { id: Some(id.into()), ..Self::status(status) }
    }

    /// Adds progress details. Docker sends empty ones where it shows no bar.
    pub fn with_progress(self, current: Option<u64>, total: Option<u64>) -> Self {
        let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        let detail = ProgressDetail { current: current.map(number), total: total.map(number) };
        Self { progress_detail: Some(detail), ..self }
    }

    /// The last line of an operation that failed.
    pub fn error(message: impl Into<String>) -> Self {
        let message = message.into();
        Self {
            error: Some(message.clone()),
            error_detail: Some(ErrorDetail { message }),
            ..Self::default()
        }
    }
}

/// Writes lines to a reader. Clones write to the same reader.
#[derive(Debug, Clone)]
pub struct Progress {
    sender: Option<mpsc::Sender<Message>>,
}

impl Progress {
    /// Returns a writer and its reader. When the reader is dropped, the writer's work stops, as when a client
    /// disconnects.
    pub fn channel() -> (Self, mpsc::Receiver<Message>) {
        let (sender, receiver) = mpsc::channel(QUEUE_LINES_MAX);
        (Self { sender: Some(sender) }, receiver)
    }

    /// A writer that discards its lines.
    pub fn discard() -> Self {
        Self { sender: None }
    }

    /// Sends a line, waiting for space in the queue. [`closed`](Self::closed) detects a dropped reader.
    pub async fn send(&self, message: Message) {
        if let Some(sender) = &self.sender {
            let _ = sender.send(message).await;
        }
    }

    /// Sends the status of one layer, without a bar.
    pub async fn step(&self, id: &str, status: impl Into<String>) {
        self.send(Message::of(id, status).with_progress(None, None)).await;
    }

    /// Sends a line from a thread that may block.
    pub fn send_blocking(&self, message: Message) {
        if let Some(sender) = &self.sender {
            let _ = sender.blocking_send(message);
        }
    }

    /// Sends a line that may be dropped, such as a progress update.
    pub fn hint(&self, message: Message) {
        if let Some(sender) = &self.sender {
            let _ = sender.try_send(message);
        }
    }

    /// Waits until the reader is dropped.
    pub async fn closed(&self) {
        match &self.sender {
            Some(sender) => sender.closed().await,
            None => std::future::pending().await,
        }
    }
}

/// A progress bar for reading or writing an archive.
pub struct Bar {
    id: String,
    status: &'static str,
    total: u64,
    progress: Progress,
}

/// A reader or writer that updates a progress bar.
pub struct Watched<R> {
    source: R,
    bar: Bar,
    done: u64,
    shown: u64,
}

/// More frequent updates of a progress bar are not worth their cost.
const BAR_STEP_BYTES: u64 = 512 * 1024;

impl Bar {
    /// A bar for the layer `id`, which is full after `total` bytes.
    pub fn new(id: &str, status: &'static str, total: u64, progress: &Progress) -> Self {
        Self { id: id.to_owned(), status, total, progress: progress.clone() }
    }

    /// Advances the bar as `source` is read.
    pub fn watch<R>(self, source: R) -> Watched<R> {
        Watched { source, bar: self, done: 0, shown: 0 }
    }
}

impl<R> Watched<R> {
    fn advance(&mut self, count: usize) -> usize {
        self.done += count as u64;
        let is_end = count == 0 || self.done == self.bar.total;
        if self.done >= self.shown + BAR_STEP_BYTES || (is_end && self.done > self.shown) {
            self.shown = self.done;
            let line = Message::of(&self.bar.id, self.bar.status);
            self.bar.progress.hint(line.with_progress(Some(self.done), Some(self.bar.total)));
        }
        count
    }
}

impl<R: Read> Read for Watched<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.source.read(buffer).map(|count| self.advance(count))
    }
}

impl<W: Write> Write for Watched<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.source.write(bytes).map(|count| self.advance(count))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.source.flush()
    }
}

//! `docker attach`: the standard streams of a running container, or of its next run.
//!
//! Clients that attach before the start get all of the output, because the shim waits for as many clients as there
//! were. The shim's side of the connection is in `shim::attached`.

use std::io;
use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use swarm_base::error::{Error, Result, io as io_error};
use tokio::io::{AsyncReadExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{oneshot, watch};

use super::attacher::{AttachOptions, Attacher};
use super::logs::log_entry::LogSource;
use super::progress::Progress;
use super::{Container, Record};
use crate::shim_client;

/// How long a client waits for the exit code after the output has ended. Only a plugin that hangs takes this long.
const END_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection to a container's streams.
#[derive(Debug)]
pub struct Attachment {
    connection: Connection,
    progress: watch::Receiver<Progress>,
    /// How often the container had ended before this run.
    exits: u64,
}

#[derive(Debug)]
enum Connection {
    Open(UnixStream),
    AtNextStart(oneshot::Receiver<UnixStream>),
}

impl Attachment {
    /// Resolves when the engine has recorded the end of the run. Await it after the output has ended.
    pub fn end(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut progress = self.progress.clone();
        let exits = self.exits;
        async move {
            let recorded = progress.wait_for(|p| p.exits > exits || p.removed);
            let _ = tokio::time::timeout(END_TIMEOUT, recorded).await;
        }
    }

    /// The streams, once the container runs; `None` if it never starts.
    pub async fn streams(self) -> Option<(Output, OwnedWriteHalf)> {
        let connection = match self.connection {
            Connection::Open(connection) => connection,
            Connection::AtNextStart(start) => start.await.ok()?,
        };
        Some(Output::split(connection))
    }
}

/// A container's output.
#[derive(Debug)]
pub struct Output(BufReader<OwnedReadHalf>);

impl Output {
    /// The two directions of a connection.
    pub(crate) fn split(connection: UnixStream) -> (Self, OwnedWriteHalf) {
        let (read, write) = connection.into_split();
        (Self(BufReader::new(read)), write)
    }

    /// The output as the container writes it, piece by piece, until it ends.
    pub fn pieces(self) -> impl Stream<Item = io::Result<(LogSource, Bytes)>> + Send + 'static {
        futures::stream::unfold(self, |mut output| async {
            match output.piece().await {
                Ok(piece) => Some((Ok(piece), output)),
                // The connection is reset if the process has left input unread.
                Err(error) if matches!(error.kind(), UnexpectedEof | ConnectionReset) => None,
                Err(error) => Some((Err(error), output)),
            }
        })
    }

    async fn piece(&mut self) -> io::Result<(LogSource, Bytes)> {
        let source = match self.0.read_u8().await? {
            1 => LogSource::Stdout,
            2 => LogSource::Stderr,
            other => {
                return Err(io::Error::other(format!(
                    "the shim sent data for unknown stream {other}"
                )));
            }
        };
        let mut data = vec![0; self.0.read_u32().await? as usize];
        self.0.read_exact(&mut data).await?;
        Ok((source, data.into()))
    }
}

impl Container {
    /// Attaches to the streams of the container, which errors call `reference`. If it does not run, this attaches to
    /// its next run.
    pub(crate) async fn attach(
        &self,
        reference: &str,
        options: AttachOptions,
    ) -> Result<Attachment> {
        if self.is_paused_after_copy().await {
            return Err(Error::conflict(format!(
                "container {reference} is paused, unpause the container before attach"
            )));
        }
        let progress = self.progress.subscribe();
        let exits = progress.borrow().exits;
        let connection = match self.wait_for_start(options) {
            Some(connection) => Connection::AtNextStart(connection),
            None => {
                let failed = |error| io_error(format!("attaching to {reference}"))(error);
                Connection::Open(connect(&self.bundle, options).await.map_err(failed)?)
            }
        };

        Ok(Attachment { connection, progress, exits })
    }

    /// Registers a client for the container's next start; `None` if the container runs.
    fn wait_for_start(&self, options: AttachOptions) -> Option<oneshot::Receiver<UnixStream>> {
        let mut attachers = self.attachers.lock();
        // Check under the lock: the container counts as running before the last attachers are taken.
        if self.read(Record::is_running) {
            return None;
        }
        let (connection, start) = oneshot::channel();
        attachers.push(Attacher { options, connection });
        Some(start)
    }

    /// Takes the clients that wait for the start and are still connected.
    pub(crate) fn take_attachers(&self) -> Vec<Attacher> {
        let mut attachers = self.attachers.lock();
        let mut taken = std::mem::take(&mut *attachers);
        taken.retain(|attacher| !attacher.connection.is_closed());
        taken
    }

    /// Connects the clients that waited for the start.
    pub(crate) async fn connect_attachers(&self, attachers: Vec<Attacher>) {
        for Attacher { options, connection } in attachers {
            match connect(&self.bundle, options).await {
                // The client may have disconnected.
                Ok(stream) => drop(connection.send(stream)),
                Err(error) => {
                    tracing::warn!(container.id = %self.id, %error, "a client could not be attached");
                }
            }
        }
    }
}

pub(crate) async fn connect(bundle: &Path, options: AttachOptions) -> io::Result<UnixStream> {
    let AttachOptions { stdin, stdout, stderr } = options;
    let [stdin, stdout, stderr] = [stdin, stdout, stderr].map(u8::from);
    shim_client::connect_with_request(bundle, &format!("attach {stdin}{stdout}{stderr}\n")).await
}

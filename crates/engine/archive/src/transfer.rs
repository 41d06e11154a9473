//! Moves bytes between a thread that may block and its client. The thread of a copy waits for the client until the
//! container is removed.

use std::io::{self, BufWriter, Read, Write};

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use swarm_base::error::{Error, Result};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::decompress;

/// The size of the pieces of a download. Larger ones save no more time.
const PIECE_BYTES: usize = 128 * 1024;
/// How many pieces may wait for the client: enough for the thread to read while the last ones are sent.
const PIECES_MAX: usize = 4;

/// A tar archive, in pieces. If it is incomplete, its last item is an error.
pub type Archive = stream::BoxStream<'static, Result<Bytes>>;

/// Waits for a client on a thread outside the runtime.
pub struct Transfer {
    runtime: Handle,
    removal: CancellationToken,
}

struct Download(Transfer, mpsc::Sender<Bytes>);

struct Upload<R>(Transfer, R);

/// Ends a decompression, which may produce gigabytes without ever waiting for the client.
struct UntilRemoval<R>(CancellationToken, R);

/// A reader that fails once its work is cancelled.
pub struct Cancellable<R>(pub CancellationToken, pub R);

/// Runs work that blocks. It runs to its end even if the future is dropped.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| Error::system("the work was interrupted").with_source(e))?
}

/// What `write` writes on a thread that may block, followed by its error.
pub fn produce(
    write: impl FnOnce(Box<dyn Write + Send>) -> Result<()> + Send + 'static,
) -> Archive {
    let (output, pieces) = Transfer::new(CancellationToken::new()).download();
    let done = tokio::task::spawn_blocking(move || write(Box::new(output)));
    let failure = stream::once(done).filter_map(|done| async {
        let interrupted = |error| Err(Error::system("the work was interrupted").with_source(error));
        done.unwrap_or_else(interrupted).err().map(Err)
    });
    pieces.map(Ok).chain(failure).boxed()
}

impl Transfer {
    /// A transfer that fails once `removal` is cancelled. Call it on the runtime.
    pub fn new(removal: CancellationToken) -> Self {
        Self { runtime: Handle::current(), removal }
    }

    /// A writer for the thread, and what it writes.
    pub fn download(self) -> (impl Write, impl Stream<Item = Bytes>) {
        let (sender, mut pieces) = mpsc::channel(PIECES_MAX);
        let writer = BufWriter::with_capacity(PIECE_BYTES, Download(self, sender));
        (writer, futures::stream::poll_fn(move |context| pieces.poll_recv(context)))
    }

    /// What the client sends, decompressed.
    pub fn upload(self, body: impl AsyncRead + Send + Unpin + 'static) -> io::Result<impl Read> {
        Ok(UntilRemoval(self.removal.clone(), decompress(Upload(self, body))?))
    }

    fn wait<T>(&self, client: impl Future<Output = T>) -> io::Result<T> {
        self.runtime.block_on(self.removal.run_until_cancelled(client)).ok_or_else(removed)
    }
}

impl Write for Download {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let sent = self.0.wait(self.1.send(Bytes::copy_from_slice(data)))?;
        sent.map(|()| data.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<R: AsyncRead + Unpin> Read for Upload<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.wait(self.1.read(buffer))?
    }
}

impl<R: Read> Read for UntilRemoval<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.0.is_cancelled() { Err(removed()) } else { self.1.read(buffer) }
    }
}

impl<R: Read> Read for Cancellable<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.0.is_cancelled() {
            Err(io::Error::other("context canceled"))
        } else {
            self.1.read(buffer)
        }
    }
}

fn removed() -> io::Error {
    io::Error::other("the container was removed")
}

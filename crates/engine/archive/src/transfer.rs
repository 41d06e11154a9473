//! Moves bytes between a thread that may block and its client. The thread of a copy waits for the client until the
//! container is removed.

use std::io::{self, BufWriter, Read, Write};

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use swarm_base::error::Result;
use swarm_blocking::{Interrupted, Waiter};
use tokio::io::{AsyncRead, AsyncReadExt};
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
pub struct Transfer(Waiter);

struct Download(Waiter, mpsc::Sender<Bytes>);

struct Upload<R>(Waiter, R);

/// What `write` writes on a thread that may block, followed by its error.
pub fn produce(
    write: impl FnOnce(Box<dyn Write + Send>) -> Result<()> + Send + 'static,
) -> Archive {
    let (output, pieces) = Transfer::new(CancellationToken::new()).download();
    let done = tokio::task::spawn_blocking(move || write(Box::new(output)));
    let failure = stream::once(done).filter_map(|done| async {
        let interrupted = |error| Err(Interrupted::from(error).into());
        done.unwrap_or_else(interrupted).err().map(Err)
    });
    pieces.map(Ok).chain(failure).boxed()
}

impl Transfer {
    /// A transfer that fails once `removal` is cancelled. Call it on the runtime.
    pub fn new(removal: CancellationToken) -> Self {
        Self(Waiter::new(removal, "the container was removed"))
    }

    /// A writer for the thread, and what it writes.
    pub fn download(self) -> (impl Write, impl Stream<Item = Bytes>) {
        let (sender, mut pieces) = mpsc::channel(PIECES_MAX);
        let writer = BufWriter::with_capacity(PIECE_BYTES, Download(self.0, sender));
        (writer, futures::stream::poll_fn(move |context| pieces.poll_recv(context)))
    }

    /// What the client sends, decompressed.
    pub fn upload(self, body: impl AsyncRead + Send + Unpin + 'static) -> io::Result<impl Read> {
        Ok(self.0.guard(decompress(Upload(self.0.clone(), body))?))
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

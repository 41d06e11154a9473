//! Transfers over a session: directories and archives, in both directions. Files are read and written on blocking
//! threads.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bollard_buildkit_proto::moby::buildkit::v1::BytesMessage;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::HeaderMap;
use prost::Message as _;
use swarm_archive::transfer::Archive;
use swarm_base::error::{Error, Result};
use swarm_builder::{DirectoryView, Selection};
use tokio::io::AsyncRead;
use tokio::sync::mpsc;
use tokio::task::{JoinError, spawn_blocking};
use tokio_stream::wrappers::{ReceiverStream, UnboundedReceiverStream};
use tokio_util::sync::CancellationToken;

use super::{Session, failure, io_error, metadata, reader, wrapped};
use crate::fsutil::{Packet, receive, send};

const FILE_SYNC: &str = "/moby.filesync.v1.FileSync/DiffCopy";
const FILE_SEND: &str = "/moby.filesync.v1.FileSend/DiffCopy";
const UPLOAD: &str = "/moby.upload.v1.Upload/Pull";

/// How often the progress of a transfer is reported.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// How many messages wait for the connection: a few megabytes at most.
const QUEUED_MAX: usize = 16;
/// Clients accept messages of 4 MiB.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

impl Session {
    /// Updates the copy of a directory of the client.
    pub(super) async fn receive_directory(
        &self,
        selection: &Selection,
        copy: &Path,
        report: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<()> {
        let headers = metadata(&[
            ("dir-name", std::slice::from_ref(&selection.name)),
            ("followpaths", &selection.paths),
            ("exclude-patterns", &selection.exclude),
        ]);
        // The receiver limits its open requests.
        let (replies, outgoing) = mpsc::unbounded_channel::<Packet>();
        let opened = self.open(FILE_SYNC, headers, UnboundedReceiverStream::new(outgoing));
        let packets = opened.await.map_err(failure)?.map_err(io_error);
        let received = Arc::new(AtomicU64::new(0));
        let counter = received.clone();
        let mut packets = packets.inspect_ok(move |packet: &Packet| {
            counter.fetch_add(packet.encoded_len() as u64, Ordering::Relaxed);
        });
        let cancelled = CancellationToken::new();
        let _cancels = cancelled.clone().drop_guard();
        let copy = copy.to_owned();
        let runtime = tokio::runtime::Handle::current();
        let mut work = spawn_blocking(move || {
            let next = || runtime.block_on(cancelled.run_until_cancelled(packets.next())).flatten();
            receive::receive(&copy, std::iter::from_fn(next), |reply| drop(replies.send(reply)))
        });
        loop {
            let done = tokio::time::timeout(REPORT_INTERVAL, &mut work).await;
            report(received.load(Ordering::Relaxed));
            if let Ok(done) = done {
                return outcome(done);
            }
        }
    }

    /// Reads what the client offers at `http://buildkit-session/ID`.
    pub(crate) async fn receive_upload(
        &self,
        id: &str,
    ) -> Result<impl AsyncRead + Send + Unpin + use<>> {
        let headers = metadata(&[("urlpath", &[format!("/{id}")])]);
        let opened = self.open(UPLOAD, headers, stream::empty::<BytesMessage>());
        Ok(reader(opened.await.map_err(failure)?))
    }

    /// Sends files to the client's exporter with this index. Returns their bytes.
    pub(crate) async fn send_directory(&self, exporter: usize, view: DirectoryView) -> Result<u64> {
        let (packets, outgoing) = mpsc::channel(QUEUED_MAX);
        let (incoming, mut replies) = mpsc::channel(QUEUED_MAX);
        let work = spawn_blocking(move || send::send(view.path(), &packets, &mut replies));
        let opened =
            self.open(FILE_SEND, exporter_metadata(exporter), ReceiverStream::new(outgoing));
        let called = async move {
            let mut stream = opened.await?;
            while let Some(reply) = stream.message().await? {
                let _ = incoming.send(reply).await;
            }
            Ok(())
        };
        let called = called.await.map_err(failure);
        // When one side fails, the other only sees the transfer end.
        match work.await {
            Ok(Err(own)) if own.kind() != std::io::ErrorKind::BrokenPipe => outcome(Ok(Err(own))),
            done => called.and(outcome(done)),
        }
    }

    /// Sends an archive to the client's exporter with this index. Returns its bytes.
    pub(crate) async fn send_archive(&self, exporter: usize, mut archive: Archive) -> Result<u64> {
        let (messages, outgoing) = mpsc::channel(QUEUED_MAX);
        let sent = async move {
            let mut sent_bytes = 0;
            while let Some(mut chunk) = archive.try_next().await? {
                sent_bytes += chunk.len() as u64;
                while !chunk.is_empty() {
                    let part = chunk.split_to(chunk.len().min(MESSAGE_BYTES_MAX));
                    if messages.send(wrapped(part)).await.is_err() {
                        return Ok(None);
                    }
                }
            }
            Ok::<_, Error>(Some(sent_bytes))
        };
        let called = async {
            let outgoing = ReceiverStream::new(outgoing);
            let opened = self.open::<_, ()>(FILE_SEND, exporter_metadata(exporter), outgoing);
            opened.await.map_err(failure)?.trailers().await.map_err(failure)
        };
        let (sent_bytes, _) = tokio::try_join!(sent, called)?;
        sent_bytes.ok_or_else(|| Error::system("the client did not take the whole archive"))
    }
}

fn exporter_metadata(index: usize) -> HeaderMap {
    metadata(&[
        ("buildkit-attachable-exporter-id", &[index.to_string()]),
        // Says that all files come in one transfer, which `mode=delete` requires.
        ("buildkit-exporter-multi-platform", &["1".to_owned()]),
    ])
}

fn outcome<T>(done: std::result::Result<std::io::Result<T>, JoinError>) -> Result<T> {
    done.unwrap_or_else(|error| Err(error.into())).map_err(|error| Error::system(error.to_string()))
}

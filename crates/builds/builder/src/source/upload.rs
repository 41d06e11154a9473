//! A context that arrives as one stream: an archive, or a Dockerfile alone.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use swarm_base::error::{Result, io as io_error};
use swarm_dockerfile::DOCKERFILE_BYTES_MAX;
use swarm_engine::Engine;
use swarm_engine::build::{Scratch, is_archive, receive, unpack};
use tokio::io::AsyncRead;
use tokio_util::sync::CancellationToken;

use crate::copy;

/// The size of a tar header, and where it names its format.
const HEADER_BYTES: u64 = 512;
const MAGIC: std::ops::Range<usize> = 257..262;

/// An unpacked context. Dropping it removes the files.
pub struct Upload(Scratch);

impl Upload {
    pub(crate) async fn receive(
        engine: &Engine,
        body: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Self> {
        let upload = Self(engine.scratch().create()?);
        let room = engine.images().room().clone();
        receive(body, move |stream| {
            store(&mut room.ahead_of(stream), &upload.files()).map(|()| upload)
        })
        .await
    }

    pub(crate) fn files(&self) -> PathBuf {
        self.0.path().join("files")
    }
}

fn store(stream: &mut (dyn Read + Send), directory: &Path) -> Result<()> {
    let failed = |error| io_error("reading the context")(error);
    copy::create_root(directory)?;
    let mut head = Vec::new();
    stream.take(HEADER_BYTES).read_to_end(&mut head).map_err(failed)?;
    let is_tar = head.get(MAGIC) == Some(b"ustar")
        || head.iter().all(|byte| *byte == 0)
        || is_archive(&head[..]);
    let whole = head.as_slice().chain(stream);
    if is_tar {
        // As with a client's directory, the files belong to root.
        return unpack(whole, directory, Some((0, 0)), &CancellationToken::new());
    }
    // One byte more than the limit gets the file refused when it is read.
    let mut limited = whole.take(DOCKERFILE_BYTES_MAX as u64 + 1);
    let file = File::create_new(directory.join("Dockerfile"));
    file.and_then(|mut file| io::copy(&mut limited, &mut file)).map(drop).map_err(failed)
}

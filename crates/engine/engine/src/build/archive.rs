//! Archives that go into a build or come out of it.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::fcntl::OFlag;
use swarm_archive::decompress;
use swarm_archive::pack::{Source, pack_directory};
use swarm_archive::tarball::{Member, Tarball};
use swarm_archive::transfer::{Archive, Transfer, produce};
use swarm_base::error::{Result, io as io_error};
use swarm_blocking::{Cancellable, blocking};
use swarm_files::root::open_in_root;
use tokio::io::AsyncRead;
use tokio_util::sync::CancellationToken;

use crate::copy::extract::extract_below;

/// Whether the bytes begin with a tar archive, compressed or not.
pub fn is_archive(content: impl Read + Send) -> bool {
    decompress(content)
        .and_then(|plain| Tarball::new(plain).next_member())
        .is_ok_and(|it| it.is_some())
}

/// Unpacks an archive into `directory`, which is the root for all links on its members' ways. `owner` replaces
/// the archive's owners.
///
/// A directory of the archive does not replace a link to a directory, such as `/bin` where `/usr` is merged.
pub fn unpack(
    archive: impl Read + Send,
    directory: &Path,
    owner: Option<(u32, u32)>,
    cancel: &CancellationToken,
) -> Result<()> {
    let failed = |error| io_error("Error processing tar file")(error);
    let mut plain = Cancellable::new(cancel.clone(), decompress(archive).map_err(failed)?);
    let root = OwnedFd::from(File::open(directory).map_err(failed)?);
    let is_wanted =
        |member: &Member| !(member.kind.is_dir() && links_to_directory(&root, &member.path));
    extract_below(directory, Path::new("/"), &mut plain, Default::default(), owner, is_wanted)?;
    // The checksum of the compression follows the last member. Padding may follow that.
    match io::copy(&mut plain, &mut io::sink()) {
        Err(error) if error.to_string() != "invalid gzip header" => Err(failed(error)),
        _ => Ok(()),
    }
}

fn links_to_directory(root: &OwnedFd, path: &Path) -> bool {
    let flags = OFlag::O_PATH | OFlag::O_DIRECTORY;
    open_in_root(root, path, flags).is_ok()
        && open_in_root(root, path, flags | OFlag::O_NOFOLLOW).is_err()
}

/// Lets `work` read a stream, decompressed, on a thread that may block. Reading fails once the future is dropped.
pub async fn receive<T: Send + 'static>(
    stream: impl AsyncRead + Send + Unpin + 'static,
    work: impl FnOnce(&mut (dyn Read + Send)) -> Result<T> + Send + 'static,
) -> Result<T> {
    let cancel = CancellationToken::new();
    let transfer = Transfer::new(cancel.clone());
    let _cancel_on_drop = cancel.drop_guard();
    blocking(move || work(&mut transfer.upload(stream).map_err(io_error("reading the context"))?))
        .await
}

/// The archive of a directory. `directory` is dropped when the archive is complete.
pub fn pack(directory: impl AsRef<Path> + Send + 'static) -> Archive {
    produce(move |mut output| {
        let failed = |error: io::Error| io_error("packing the files")(error);
        pack_directory(&File::open(&directory).map_err(failed)?, Source::Files, &mut output)?;
        output.flush().map_err(failed)
    })
}

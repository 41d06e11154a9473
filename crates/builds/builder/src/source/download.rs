//! `ADD URL`. A file with a checksum is downloaded once; any other at each build, since it may have changed.

use std::fs::{File, FileTimes, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use swarm_base::error::{Error, Result, io as io_error};
use swarm_docker_values::digest::Hasher;
use swarm_dockerfile::graph::Download;
use swarm_image::Digest;
use swarm_registry::web;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::single_name;
use crate::cache::record::{Kind, Record};
use crate::files::Files;
use crate::job::Job;
use crate::{Reporter, copy, step};

/// The size of the pieces that are written.
const PIECE_BYTES: usize = 256 * 1024;
/// The permissions that Docker gives a downloaded file.
const MODE: u32 = 0o600;
const TRANSFER: &str = "downloading";

impl Job {
    pub(crate) async fn download(&self, file: &Download, reporter: &Reporter) -> Result<Files> {
        let key = |digest: &str| step::key(&("download", &file.url, &file.name, digest));
        let expected = file.checksum.as_deref().map(key).transpose()?;
        if let Some(known) = expected.and_then(|key| self.cache.find(&key)) {
            return Ok(known.into());
        }
        let draft = self.cache.draft()?;
        let shown = web::without_password(&file.url);
        copy::create_root(&draft.files())?;
        let download = web::get(&file.url).await?;
        let path = draft.files().join(single_name(&file.name));
        let digest = save(download, &path, reporter)
            .await
            .map_err(io_error(format!("downloading {shown}")))?;
        if let Some(expected) = file.checksum.as_deref().filter(|it| *it != digest.as_str()) {
            return Err(Error::invalid(format!("digest mismatch {digest}: {expected}")));
        }
        let key = key(digest.as_str())?;
        if let Some(known) = self.cache.find(&key) {
            return Ok(known.into());
        }
        let record = Record::new(Kind::Download, key, &format!("http url {shown}"));
        Ok(self.cache.insert(draft, record).await?.into())
    }
}

async fn save(
    mut download: web::Download,
    path: &Path,
    reporter: &Reporter,
) -> std::io::Result<Digest> {
    let mut file = tokio::fs::File::from_std(File::create_new(path)?);
    let mut buffer = vec![0; PIECE_BYTES];
    let mut hash = Hasher::default();
    let mut bytes = 0;
    loop {
        let count = download.body.read(&mut buffer).await?;
        if count == 0 {
            break;
        }
        hash.update(&buffer[..count]);
        file.write_all(&buffer[..count]).await?;
        bytes += count as u64;
        reporter.advance(TRANSFER, bytes, download.length.unwrap_or(0));
    }
    file.flush().await?;
    let file = file.into_std().await;
    let time = download.modified.unwrap_or(UNIX_EPOCH);
    file.set_permissions(Permissions::from_mode(MODE))?;
    file.set_times(FileTimes::new().set_modified(time).set_accessed(time))?;
    reporter.complete(TRANSFER, bytes).await;
    Ok(hash.finish())
}

//! Remote files that a client reads through its job: `LLBBridge.StatFile` and `ReadFile`.

use std::sync::Arc;

use bollard_buildkit_proto::fsutil::types::Stat;
use bollard_buildkit_proto::moby::buildkit::v1::frontend::{
    ReadFileRequest, ReadFileResponse, StatFileRequest, StatFileResponse,
};
use bytes::Bytes;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::blocking;
use swarm_builder::{DirectoryView, Progress};
use swarm_registry::web;
use tokio::io::AsyncReadExt as _;

use super::definition::Source;
use super::job::POLICY;
use crate::session::client::Caller;
use crate::{Shared, unsupported};

/// How much of a file can be read. It is the plugin's limit for Dockerfiles and bake files.
const FILE_BYTES_MAX: u64 = 2 << 20;

#[derive(Clone)]
pub(super) enum Fetched {
    Directory(DirectoryView),
    /// The start of a download, which has one byte more than the limit if it is too long.
    File(Bytes),
}

impl Fetched {
    pub(super) async fn get(
        shared: &Shared,
        source: Source,
        caller: Caller,
        progress: &Progress,
    ) -> Result<Self> {
        let Source::Download(url) = source else {
            let url = source.context_url()?;
            return shared
                .builder
                .fetch(&url, Arc::new(caller), progress)
                .await
                .map(Self::Directory);
        };
        let mut start = Vec::new();
        let mut body = web::get(&url).await?.body.take(FILE_BYTES_MAX + 1);
        body.read_to_end(&mut start).await.map_err(io_error(web::without_password(&url)))?;
        Ok(Self::File(start.into()))
    }

    pub(super) async fn stat(self, request: StatFileRequest) -> Result<StatFileResponse> {
        let size = self.start(request.path.clone()).await?.len() as i64;
        let stat = Stat { path: request.path, mode: 0o644, size, ..Stat::default() };
        Ok(StatFileResponse { stat: Some(stat) })
    }

    pub(super) async fn read(self, request: ReadFileRequest) -> Result<ReadFileResponse> {
        let path = request.file_path;
        let content = self.start(path.clone()).await?;
        // The plugin looks for a policy in each remote context, and would expect us to apply it.
        if path.ends_with(".rego") {
            return Err(unsupported(POLICY));
        }
        let (offset, length) = request.range.map_or((0, i64::MAX), |it| (it.offset, it.length));
        let [start, end] = [offset, offset.saturating_add(length)]
            .map(|position| position.clamp(0, content.len() as i64) as usize);
        if end as u64 > FILE_BYTES_MAX {
            return Err(Error::invalid(format!("{path} is larger than {FILE_BYTES_MAX} bytes")));
        }
        Ok(ReadFileResponse { data: content.get(start..end).unwrap_or_default().to_vec() })
    }

    async fn start(self, path: String) -> Result<Bytes> {
        let view = match self {
            Self::File(start) => return Ok(start),
            Self::Directory(view) => view,
        };
        blocking(move || {
            let missing = || Error::not_found(format!("open {path}: no such file or directory"));
            view.read(&path)?.map(Bytes::from).ok_or_else(missing)
        })
        .await
    }
}

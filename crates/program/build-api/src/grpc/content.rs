//! The two calls of containerd's content service with which clients read the traces of the history.

use bytes::Bytes;
use tonic::Status;

use super::{Answers, History, listed};

/// A client asks for the rest of a blob with this size.
const TO_THE_END: i64 = 0;

/// `InfoRequest` and `ReadContentRequest`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct BlobRequest {
    #[prost(string, tag = "1")]
    digest: String,
    #[prost(int64, tag = "2")]
    offset: i64,
    #[prost(int64, tag = "3")]
    size: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct InfoResponse {
    #[prost(message, optional, tag = "1")]
    info: Option<BlobInfo>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BlobInfo {
    #[prost(string, tag = "1")]
    digest: String,
    #[prost(int64, tag = "2")]
    size: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ReadResponse {
    #[prost(int64, tag = "1")]
    offset: i64,
    #[prost(bytes = "bytes", tag = "2")]
    data: Bytes,
}

pub(super) fn info(history: &History, request: BlobRequest) -> Result<InfoResponse, Status> {
    let size = blob(history, &request.digest)?.len() as i64;
    Ok(InfoResponse { info: Some(BlobInfo { digest: request.digest, size }) })
}

pub(super) fn read(
    history: &History,
    request: BlobRequest,
) -> Result<Answers<ReadResponse>, Status> {
    let blob = blob(history, &request.digest)?;
    let start = usize::try_from(request.offset).ok().filter(|start| *start <= blob.len());
    let mut data = blob.slice(start.ok_or_else(|| Status::out_of_range("invalid offset"))?..);
    if request.size != TO_THE_END {
        data.truncate(usize::try_from(request.size).unwrap_or(usize::MAX));
    }
    Ok(listed((!data.is_empty()).then_some(ReadResponse { offset: request.offset, data })))
}

fn blob(history: &History, digest: &str) -> Result<Bytes, Status> {
    history.trace(digest).ok_or_else(|| Status::not_found(format!("content {digest}: not found")))
}

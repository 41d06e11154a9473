//! Errors as BuildKit's clients expect them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bollard_buildkit_proto::google::protobuf::Any;
use bollard_buildkit_proto::google::rpc;
use prost::Message as _;
use serde_json::json;
use swarm_builder::{Failure, Location};
use tonic::{Code, Status};

/// The detail from which clients print an excerpt of the Dockerfile. Its value is JSON.
const SOURCE: &str = "github.com/moby/buildkit/errdefs.Source+json";
/// Details travel in a header, so a larger Dockerfile gets no excerpt.
const SOURCE_BYTES_MAX: usize = 256 << 10;

/// Clients print every code except this one in front of the message.
pub(super) fn refusal(error: swarm_base::error::Error) -> Status {
    Status::unknown(error.to_string())
}

pub(super) fn failure(failure: Failure) -> Status {
    let message = failure.to_string();
    let location = failure.location.filter(|location| location.text.len() <= SOURCE_BYTES_MAX);
    let details = location.as_deref().into_iter().map(source).collect();
    from_proto(rpc::Status { code: Code::Unknown as i32, message, details })
}

pub(super) fn from_proto(status: rpc::Status) -> Status {
    let code = Some(Code::from(status.code)).filter(|code| *code != Code::Ok);
    let details = status.encode_to_vec().into();
    Status::with_details(code.unwrap_or(Code::Unknown), status.message, details)
}

fn source(location: &Location) -> Any {
    let value = json!({
        "info": { "filename": location.file, "data": STANDARD.encode(&location.text), "language": "Dockerfile" },
        "ranges": [{ "start": { "line": location.lines.start() }, "end": { "line": location.lines.end() } }],
    });
    Any { type_url: SOURCE.to_owned(), value: value.to_string().into_bytes() }
}

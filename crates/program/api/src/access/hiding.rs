//! Takes confidential values out of answers: those of variables, of drivers' options and of configs, and tokens and keys.
//!
//! It works on the JSON of the finished answer, so one set of rules covers every object and every version of the API.
//! An answer that is not valid JSON is not passed on.

use std::io;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, future};
use http::header::CONTENT_LENGTH;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use swarm_access::Caller;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::StreamReader;

use super::routes::Kind;
use crate::error::ApiError;
use crate::http::body::read_all;
use crate::http::stream::json_line;

#[cfg(test)]
mod tests;

/// What stands in the place of a value.
const HIDDEN: &str = "<hidden>";
/// A list of 100,000 tasks has about a third of this.
const ANSWER_BYTES_MAX: usize = 1 << 30;
/// A line has one task or one event.
const LINE_BYTES_MAX: usize = 64 << 20;

/// Makes an object into what a caller sees of it. Returns whether the caller sees it at all.
pub(super) type Filter = Box<dyn Fn(&mut Value) -> bool + Send>;

pub(super) async fn apply(caller: &Caller, kind: Kind, response: Response) -> Response {
    // A worker adds the events of its own containers, and must not get those of the manager's.
    let lacks_local = kind == Kind::Events && matches!(caller, Caller::Node(_));
    let shows = move |object: &mut Value| {
        hide(object);
        !lacks_local || object["scope"] == "swarm"
    };
    filter(kind, response, Box::new(shows)).await.into_response()
}

/// Applies a filter to the object in an answer, or to each of a list or a stream.
pub(super) async fn filter(
    kind: Kind,
    response: Response,
    shows: Filter,
) -> Result<Response, ApiError> {
    if !response.status().is_success() {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    head.headers.remove(CONTENT_LENGTH);
    if kind.is_stream() {
        let shown = lines(body)
            .try_filter_map(move |mut line| future::ok(shows(&mut line).then(|| json_line(&line))));
        return Ok(Response::from_parts(head, Body::from_stream(shown)));
    }
    let text = read_all(body, ANSWER_BYTES_MAX).await?;
    let shown = tokio::task::spawn_blocking(move || document(&text, &*shows)).await;
    match shown.map_err(|error| ApiError::system(error.to_string()))? {
        Ok(Some(text)) => Ok(Response::from_parts(head, text.into())),
        // Any other status would end the search of `docker inspect` among the kinds of objects.
        Ok(None) => {
            Err(ApiError::not_found("access denied: this object is not in the user's stacks"))
        }
        Err(_) => Err(ApiError::system("the answer is not valid JSON")),
    }
}

/// The lines of a stream of JSON, without the empty ones.
pub(super) fn lines(body: Body) -> impl Stream<Item = io::Result<Value>> {
    let reader = StreamReader::new(body.into_data_stream().map_err(io::Error::other));
    FramedRead::new(reader, LinesCodec::new_with_max_length(LINE_BYTES_MAX))
        .try_filter(|line| future::ready(!line.is_empty()))
        .map(|line| Ok(serde_json::from_str(&line.map_err(io::Error::other)?)?))
}

/// `None` for a single object that the caller does not see. Of a list, only one entry at a time is parsed.
fn document(text: &[u8], shows: &dyn Fn(&mut Value) -> bool) -> serde_json::Result<Option<Bytes>> {
    let is_list = text.trim_ascii_start().starts_with(b"[");
    let entries: Vec<&RawValue> = match text {
        // The answer to HEAD.
        [] => return Ok(Some(Bytes::new())),
        _ if is_list => serde_json::from_slice(text)?,
        _ => vec![serde_json::from_slice(text)?],
    };
    let (start, end) = if is_list { ("[", "]\n") } else { ("", "\n") };
    let mut shown = start.as_bytes().to_vec();
    for entry in entries {
        let mut object = serde_json::from_str(entry.get())?;
        if shows(&mut object) {
            shown.extend((shown.len() > start.len()).then_some(b','));
            serde_json::to_writer(&mut shown, &object)?;
        } else if !is_list {
            return Ok(None);
        }
    }
    shown.extend(end.bytes());
    Ok(Some(shown.into()))
}

/// The recursion is as deep as the JSON, which the parser limits.
pub(super) fn hide(value: &mut Value) {
    match value {
        Value::Array(entries) => entries.iter_mut().for_each(hide),
        Value::Object(fields) => hide_fields(fields),
        _ => {}
    }
}

fn hide_fields(fields: &mut Map<String, Value>) {
    // These are bytes in Base64, or an image's last build step with its arguments.
    fields.retain(|key, value| {
        !(key == "Data" && value.is_string()
            || key == "ContainerConfig" && value.get("Cmd").is_some())
    });
    let is_volume = fields.contains_key("Mountpoint");
    for (key, value) in fields {
        match (key.as_str(), value) {
            // Users choose the keys of these maps. A network may have such a name too, but its value is no such map.
            ("Labels" | "Annotations" | "Attributes" | "Sysctls", Value::Object(map))
                if map.values().all(Value::is_string) => {}
            ("Env", Value::Array(variables)) => variables.iter_mut().for_each(hide_variable),
            (
                "Options" | "DriverOpts" | "JoinTokens" | "PublishContext" | "VolumeContext",
                value @ Value::Object(_),
            )
            | ("SigningCAKey" | "MountFlags" | "Output", value) => hide_texts(value),
            ("Status", value) if is_volume => hide_texts(value),
            ("LogConfig", Value::Object(log)) if log.contains_key("Type") => {
                log.get_mut("Config").into_iter().for_each(hide_texts);
            }
            ("HttpProxy" | "HttpsProxy", Value::String(url)) if url.contains('@') => {
                HIDDEN.clone_into(url);
            }
            // The event of an exec names its command.
            ("Action" | "status", Value::String(action)) if action.starts_with("exec_") => {
                action.truncate(action.find(':').unwrap_or(action.len()));
            }
            (_, value) => hide(value),
        }
    }
}

/// A variable is `NAME=VALUE`, or an object in the configuration of a plugin.
fn hide_variable(variable: &mut Value) {
    match variable {
        Value::String(text) => {
            if let Some((name, _)) = text.split_once('=') {
                *text = format!("{name}={HIDDEN}");
            }
        }
        other => other.get_mut("Value").into_iter().for_each(hide_texts),
    }
}

pub(super) fn hide_texts(value: &mut Value) {
    match value {
        Value::String(text) if !text.is_empty() => HIDDEN.clone_into(text),
        Value::Array(entries) => entries.iter_mut().for_each(hide_texts),
        Value::Object(fields) => fields.values_mut().for_each(hide_texts),
        _ => {}
    }
}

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

pub(super) async fn apply(caller: &Caller, kind: Kind, response: Response) -> Response {
    if !response.status().is_success() {
        return response;
    }
    let (mut head, body) = response.into_parts();
    head.headers.remove(CONTENT_LENGTH);
    if matches!(kind, Kind::Events | Kind::SwarmStream) {
        // A worker adds the events of its own containers, and must not get those of the manager's.
        let lacks_local = kind == Kind::Events && matches!(caller, Caller::Node(_));
        let shown = lines(body)
            .try_filter(move |line| future::ready(!lacks_local || line["scope"] == "swarm"))
            .map_ok(|mut line| {
                hide(&mut line);
                json_line(&line)
            });
        return Response::from_parts(head, Body::from_stream(shown));
    }
    let hidden = async {
        let text = read_all(body, ANSWER_BYTES_MAX).await?;
        let hidden = tokio::task::spawn_blocking(move || document(&text)).await;
        let hidden = hidden.map_err(|error| ApiError::system(error.to_string()))?;
        hidden.map_err(|_| ApiError::system("the answer is not valid JSON"))
    };
    hidden.await.map(|text| Response::from_parts(head, Body::from(text))).into_response()
}

/// The lines of a stream of JSON.
pub(super) fn lines(body: Body) -> impl Stream<Item = io::Result<Value>> {
    let reader = StreamReader::new(body.into_data_stream().map_err(io::Error::other));
    FramedRead::new(reader, LinesCodec::new_with_max_length(LINE_BYTES_MAX))
        .map(|line| Ok(serde_json::from_str(&line.map_err(io::Error::other)?)?))
}

/// Of a list, only one entry at a time is parsed.
fn document(text: &[u8]) -> serde_json::Result<Bytes> {
    let mut shown = Vec::with_capacity(text.len());
    let write = |text: &[u8], shown: &mut Vec<u8>| {
        let mut value = serde_json::from_slice(text)?;
        hide(&mut value);
        serde_json::to_writer(shown, &value)
    };
    match text.first() {
        // The answer to HEAD.
        None => return Ok(Bytes::new()),
        Some(b'[') => {
            shown.push(b'[');
            for (index, entry) in serde_json::from_slice::<Vec<&RawValue>>(text)?.iter().enumerate()
            {
                shown.extend((index > 0).then_some(b','));
                write(entry.get().as_bytes(), &mut shown)?;
            }
            shown.push(b']');
        }
        Some(_) => write(text, &mut shown)?,
    }
    shown.push(b'\n');
    Ok(shown.into())
}

/// The recursion is as deep as the JSON, which the parser limits.
fn hide(value: &mut Value) {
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

fn hide_texts(value: &mut Value) {
    match value {
        Value::String(text) if !text.is_empty() => HIDDEN.clone_into(text),
        Value::Array(entries) => entries.iter_mut().for_each(hide_texts),
        Value::Object(fields) => fields.values_mut().for_each(hide_texts),
        _ => {}
    }
}

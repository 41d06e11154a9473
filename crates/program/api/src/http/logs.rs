//! Streams of container output: Docker's multiplexed frames, timestamps and details.
//!
//! Without a terminal, a header of 8 bytes precedes each line: the number of the stream, three zeros, and the length in
//! big endian. Mirrors moby's `httputils/logstream` and `stdcopy`.

use std::task::Poll;
use std::time::{Duration, UNIX_EPOCH};

use axum::response::Response;
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http::HeaderMap;
use swarm_base::calendar;

use super::params::Params;
use super::stream::streaming;
use super::version::ApiVersion;
use crate::engine_backend::{LogLine, LogSource, ReadLogs};
use crate::error::ApiError;

/// A chunk takes no further line once it has this size.
const CHUNK_BYTES: usize = 32 * 1024;
/// moby sends the daemon's errors on this stream. Clients print them and fail.
const ERROR_STREAM: u8 = 3;

/// Marks the request of a user who may not see the options of log drivers. As a header, it reaches a task's node too.
pub(crate) const HIDE_TAG: &str = "x-swarm-hide-log-tag";

/// The format of lines.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Layout {
    pub(crate) tty: bool,
    pub(crate) timestamps: bool,
    pub(crate) details: bool,
    pub(crate) hides_tag: bool,
    /// Whether lines may share a frame. Many clients take each frame for one line.
    pub(crate) shares_frames: bool,
}

impl Layout {
    pub(crate) fn of(params: &Params, headers: &HeaderMap, tty: bool) -> Self {
        Self {
            tty,
            timestamps: params.flag("timestamps"),
            details: params.flag("details"),
            hides_tag: headers.contains_key(HIDE_TAG),
            shares_frames: false,
        }
    }

    /// `docker logs` only copies frames, with one system call for each. Lines with a prefix keep their own frames, since
    /// programs that are built on the `docker` command may look for the prefix there.
    pub(crate) fn for_docker_logs(self) -> Self {
        Self { shares_frames: !(self.tty || self.timestamps || self.details), ..self }
    }
}

/// Parses which lines a client asks for.
pub(crate) fn read_logs(params: &Params) -> Result<ReadLogs, ApiError> {
    let stdout = params.flag("stdout");
    let stderr = params.flag("stderr");
    if !stdout && !stderr {
        return Err(ApiError::invalid("Bad parameters: you must choose at least one stream"));
    }
    Ok(ReadLogs {
        stdout,
        stderr,
        follow: params.flag("follow"),
        tail: params.get("tail").parse().ok(),
        since: time_param(params, "since")?,
        until: time_param(params, "until")?,
    })
}

/// Parses a time in the format `seconds[.nanoseconds]` since 1970 to nanoseconds; none if it is absent or zero.
pub(crate) fn time_param(params: &Params, key: &str) -> Result<Option<u64>, ApiError> {
    let raw = params.get(key);
    if raw.is_empty() {
        return Ok(None);
    }
    let parsed = || {
        let (seconds, fraction) = raw.split_once('.').unwrap_or((raw, ""));
        let seconds: u64 = seconds.parse().ok()?;
        let digits: String = format!("{fraction:0<9}").chars().take(9).collect();
        let nanos: u64 = digits.parse().ok()?;
        seconds.checked_mul(1_000_000_000)?.checked_add(nanos)
    };
    let nanos =
        parsed().ok_or_else(|| ApiError::invalid(format!("invalid value for {key:?}: {raw:?}")))?;
    Ok(Some(nanos).filter(|nanos| *nanos != 0))
}

/// Streams lines until they end or the client disconnects. An error becomes the last line.
pub(crate) fn respond(
    lines: impl Stream<Item = Result<LogLine, ApiError>> + Send + 'static,
    layout: Layout,
    version: ApiVersion,
) -> Response {
    streaming(content_type(layout, version), encode_lines(lines, layout).map(Ok))
}

/// The content type of the stream.
pub(crate) fn content_type(layout: Layout, version: ApiVersion) -> &'static str {
    if !layout.tty && version >= ApiVersion(1, 42) {
        "application/vnd.docker.multiplexed-stream"
    } else {
        "application/vnd.docker.raw-stream"
    }
}

/// Encodes lines, and the error that ends them. Lines that are ready share a chunk.
pub(crate) fn encode_lines(
    lines: impl Stream<Item = Result<LogLine, ApiError>>,
    layout: Layout,
) -> impl Stream<Item = Bytes> + Unpin {
    let mut lines = Box::pin(lines.fuse());
    stream::poll_fn(move |context| {
        let mut chunk = Vec::new();
        let mut last_frame = None;
        while chunk.len() < CHUNK_BYTES {
            match lines.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(line))) => match last_frame {
                    Some((start, source)) if layout.shares_frames && source == line.source => {
                        extend_frame(start, &line.data, &mut chunk);
                    }
                    _ => {
                        last_frame = Some((chunk.len(), line.source));
                        encode(&line, layout, &mut chunk);
                    }
                },
                Poll::Ready(Some(Err(error))) => {
                    last_frame = None;
                    let text = format!("Error grabbing logs: {error}\n");
                    frame(ERROR_STREAM, &[text.as_bytes()], layout, &mut chunk);
                }
                _ if !chunk.is_empty() => break,
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
        }
        Poll::Ready(Some(chunk.into()))
    })
}

/// Encodes a chunk of a container's output, unchanged.
pub(crate) fn encode_chunk(source: LogSource, data: Bytes, layout: Layout) -> Bytes {
    if layout.tty {
        return data;
    }
    let mut out = Vec::new();
    frame(number(source), &[&data], layout, &mut out);
    out.into()
}

fn number(source: LogSource) -> u8 {
    match source {
        LogSource::Stdout => 1,
        LogSource::Stderr => 2,
    }
}

fn encode(line: &LogLine, layout: Layout, out: &mut Vec<u8>) {
    let mut prefix = String::new();
    if layout.timestamps {
        prefix = timestamp(line.time_nanos) + " ";
    }
    if layout.details {
        let shown = line.attributes.iter().filter(|(key, _)| !(layout.hides_tag && key == "tag"));
        prefix = prefix + &details(shown) + " ";
    }
    frame(number(line.source), &[prefix.as_bytes(), &line.data], layout, out);
}

/// Appends the parts as one frame. The output of a terminal has no headers.
fn frame(stream: u8, parts: &[&[u8]], layout: Layout, out: &mut Vec<u8>) {
    if !layout.tty {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        out.extend([stream, 0, 0, 0]);
        out.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
    }
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// Appends data to the last frame, which begins at `start`.
fn extend_frame(start: usize, data: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(data);
    let (header, content) = out[start..].split_at_mut(8);
    header[4..].copy_from_slice(&u32::try_from(content.len()).unwrap_or(u32::MAX).to_be_bytes());
}

/// Formats a time in RFC 3339, always with nine digits, so that columns align.
fn timestamp(nanos: u64) -> String {
    let time = calendar::utc(UNIX_EPOCH + Duration::from_nanos(nanos));
    format!("{:.9}Z", time.expect("64 bits of nanoseconds end in the year 2554"))
}

/// The attributes as `key=value` pairs, sorted by key and escaped as in a query.
fn details<'a>(attributes: impl IntoIterator<Item = &'a (String, String)>) -> String {
    let mut pairs: Vec<_> = attributes.into_iter().collect();
    pairs.sort();
    let pairs: Vec<_> = pairs.iter().map(|(k, v)| format!("{}={}", escape(k), escape(v))).collect();
    pairs.join(",")
}

fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                escaped.push(char::from(byte))
            }
            b' ' => escaped.push('+'),
            _ => escaped.push_str(&format!("%{byte:02X}")),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn line() -> LogLine {
        LogLine {
            source: LogSource::Stderr,
            time_nanos: 1_700_000_000_000_000_005,
            data: Bytes::from_static(b"hi\n"),
            attributes: vec![("b".into(), "x y".into()), ("a".into(), "1,2".into())],
        }
    }

    #[test]
    fn encodes_all_layouts() {
        let check = |tty, timestamps, details, expected: &[u8]| {
            let mut out = Vec::new();
            encode(&line(), Layout { tty, timestamps, details, ..Layout::default() }, &mut out);
            assert_eq!(out, expected);
        };
        check(true, false, false, b"hi\n");
        check(false, false, false, b"\x02\0\0\0\0\0\0\x03hi\n");
        check(true, true, false, b"2023-11-14T22:13:20.000000005Z hi\n");
        check(true, true, true, b"2023-11-14T22:13:20.000000005Z a=1%2C2,b=x+y hi\n");
    }

    #[test]
    fn ready_lines_share_chunks_and_wait_for_no_others() {
        let lines = stream::repeat_with(|| Ok(line())).take(4000).chain(stream::pending());
        let mut chunks = encode_lines(lines, Layout::default());
        let ready: Vec<_> = std::iter::from_fn(|| chunks.next().now_or_never()?).collect();
        assert_eq!(ready.len(), 2);
        assert!(ready.concat() == b"\x02\0\0\0\0\0\0\x03hi\n".repeat(4000));
    }

    #[test]
    fn for_docker_logs_neighbouring_lines_of_one_stream_share_a_frame() {
        let lines = [line(), line(), LogLine { source: LogSource::Stdout, ..line() }, line()];
        let chunk = |layout| {
            encode_lines(stream::iter(lines.clone().map(Ok)), layout)
                .next()
                .now_or_never()
                .flatten()
                .expect("a chunk")
        };
        let expected =
            b"\x02\0\0\0\0\0\0\x06hi\nhi\n\x01\0\0\0\0\0\0\x03hi\n\x02\0\0\0\0\0\0\x03hi\n";
        assert_eq!(chunk(Layout::default().for_docker_logs()), &expected[..]);
        for layout in [
            Layout { tty: true, ..Layout::default() },
            Layout { timestamps: true, ..Layout::default() },
        ] {
            assert_eq!(chunk(layout.for_docker_logs()), chunk(layout));
        }
    }

    #[test]
    fn parses_times() {
        let check = |text: &str, expected: Option<Option<u64>>| {
            let got = time_param(&Params::of(&[("since", text)]), "since").ok();
            assert_eq!(got, expected, "{text}");
        };
        check("", Some(None));
        check("0", Some(None));
        check("5", Some(Some(5_000_000_000)));
        check("5.000000001", Some(Some(5_000_000_001)));
        check("5.5", Some(Some(5_500_000_000)));
        check("x", None);
        check("-5", None);
    }

    #[test]
    fn requires_a_stream() {
        let error = read_logs(&Params::default()).expect_err("refused");
        assert_eq!(error.message, "Bad parameters: you must choose at least one stream");
    }
}

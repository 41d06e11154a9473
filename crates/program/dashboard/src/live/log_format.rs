//! Decodes the logs of a service or task, as the API sends them with `timestamps` and `details`.

use std::io;
use std::sync::LazyLock;
use std::time::SystemTime;

use bytes::{Buf, BytesMut};
use regex::Regex;
use swarm_base::calendar::parse_rfc3339;
use swarm_base::log::shown;
use swarm_client::objects::TaskId;
use tokio_util::codec::Decoder;

/// The guide states this limit.
const LINE_CHARS_MAX: usize = 2000;
/// Engines split lines at 16 KiB.
const RECORD_BYTES_MAX: usize = 1 << 20;
/// A frame begins with its stream, three zeros, and its length.
const HEADER_BYTES: usize = 8;
const LAST_STREAM: u8 = 3;

/// Colours and movements of the cursor.
static ESCAPES: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("\x1b\\[[0-?]*[ -/]*[@-~]").expect("a valid pattern"));

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Line {
    pub(crate) time: SystemTime,
    pub(crate) task: TaskId,
    pub(crate) text: String,
}

#[derive(Debug, PartialEq)]
pub(super) enum Record {
    Line(Line),
    /// The daemon's own words, such as that a node is missing.
    Notice(String),
}

/// The logs of tasks with a terminal come in lines, which begin with a date. All others come in frames.
#[derive(Default)]
pub(super) struct LogDecoder {
    has_frames: Option<bool>,
}

impl Decoder for LogDecoder {
    type Item = Record;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<Record>> {
        let Some(&first) = buffer.first() else { return Ok(None) };
        let (start, end) = if *self.has_frames.get_or_insert(first <= LAST_STREAM) {
            let end = buffer
                .get(4..HEADER_BYTES)
                .map(|mut length| HEADER_BYTES + length.get_u32() as usize);
            if end.is_some_and(|end| end > RECORD_BYTES_MAX) {
                return Err(io::Error::other("the daemon has sent a line of more than 1 MiB"));
            }
            (HEADER_BYTES, end)
        } else {
            (
                0,
                Some(
                    buffer
                        .iter()
                        .position(|byte| *byte == b'\n')
                        .map_or(RECORD_BYTES_MAX, |at| at + 1),
                ),
            )
        };
        let Some(end) = end.filter(|end| *end <= buffer.len()) else { return Ok(None) };
        let record = buffer.split_to(end);
        let text = String::from_utf8_lossy(&record[start..]);
        Ok(Some(line(&text).map_or_else(|| Record::Notice(plain(&text)), Record::Line)))
    }
}

fn line(record: &str) -> Option<Line> {
    let (time, rest) = record.split_once(' ')?;
    let (details, text) = rest.split_once(' ')?;
    let task = details.split(',').find_map(|it| it.strip_prefix("com.docker.swarm.task.id="))?;
    Some(Line { time: parse_rfc3339(time)?, task: TaskId(task.to_owned()), text: plain(text) })
}

fn plain(text: &str) -> String {
    shown(&ESCAPES.replace_all(text.trim_end(), "").replace('\t', "    "), LINE_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &[u8] = b"1970-01-01T00:00:00.000000000Z a=b,com.docker.swarm.task.id=t \x1b[1;31mred\x1b[0m \xff\r\n";

    #[test]
    fn frames_and_lines_give_the_same_text_however_they_arrive() -> io::Result<()> {
        let framed = [&[1, 0, 0, 0, 0, 0, 0, RECORD.len() as u8], RECORD].concat();
        for stream in [framed.repeat(2), RECORD.repeat(2)] {
            let mut decoder = LogDecoder::default();
            let mut buffer = BytesMut::new();
            let mut records = Vec::new();
            for byte in stream {
                buffer.extend([byte]);
                records.extend(decoder.decode(&mut buffer)?);
            }
            let line = Line {
                time: SystemTime::UNIX_EPOCH,
                task: TaskId("t".into()),
                text: "red \u{fffd}".into(),
            };
            assert_eq!(records, [Record::Line(line.clone()), Record::Line(line)]);
        }
        Ok(())
    }

    #[test]
    fn a_huge_frame_is_refused_before_it_arrives() {
        assert!(
            LogDecoder::default()
                .decode(&mut BytesMut::from(&[1, 0, 0, 0, 9, 0, 0, 0][..]))
                .is_err()
        );
    }
}

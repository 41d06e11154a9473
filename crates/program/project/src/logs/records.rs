//! Decodes the log of a service, as the API sends it with `timestamps` and `details`. Pure.

use std::io;
use std::time::SystemTime;

use bytes::{Bytes, BytesMut};
use swarm_base::calendar::parse_rfc3339;
use swarm_client::objects::TaskId;

use crate::streams::{self, Channel};

/// Engines split lines at 16 KiB, but the parts of a terminal's line arrive without anything between them.
const LINE_BYTES_MAX: usize = 1 << 20;

/// A line of a task's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// By the clock of the task's node.
    pub time: SystemTime,
    /// Who has printed it.
    pub task: TaskId,
    /// Without the end of the line.
    pub text: Bytes,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Record {
    Line(Line),
    /// The daemon's own words, such as that a node is missing.
    Notice(String),
}

/// The log of a service with a terminal comes in lines, which begin with a date. Any other comes in frames.
#[derive(Default)]
pub(super) struct Decoder {
    has_frames: Option<bool>,
    /// The time and the task of the last line, for the rest of one that was too long.
    last: Option<(SystemTime, TaskId)>,
}

impl tokio_util::codec::Decoder for Decoder {
    type Item = Record;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<Record>> {
        let Some(first) = buffer.first() else { return Ok(None) };
        if *self.has_frames.get_or_insert(first.is_ascii_control()) {
            return Ok(streams::take_frame(buffer)?.map(|(channel, data)| match channel {
                Channel::Daemon => notice(&data),
                Channel::Output | Channel::Errors | Channel::Mark => self.record(&data),
            }));
        }
        let end = buffer.iter().position(|byte| *byte == b'\n').map(|at| at + 1);
        let end = end.or((buffer.len() >= LINE_BYTES_MAX).then_some(buffer.len()));
        Ok(end.map(|end| self.record(&buffer.split_to(end).freeze())))
    }

    /// A terminal's last line may lack its end, as a prompt does.
    fn decode_eof(&mut self, buffer: &mut BytesMut) -> io::Result<Option<Record>> {
        match self.decode(buffer)? {
            None if self.has_frames == Some(true) && !buffer.is_empty() => {
                Err(io::ErrorKind::UnexpectedEof.into())
            }
            None if !buffer.is_empty() => Ok(Some(self.record(&buffer.split().freeze()))),
            record => Ok(record),
        }
    }
}

impl Decoder {
    fn record(&mut self, data: &Bytes) -> Record {
        let text = data.trim_suffix(b"\n");
        let text = text.trim_suffix(b"\r");
        let (head, text) = match split(text) {
            Some((time, task, rest)) => (Some((time, task)), rest),
            None if text.starts_with(b"Error grabbing logs") => (None, text),
            None => (self.last.take(), text),
        };
        let Some((time, task)) = head else { return notice(text) };
        self.last = Some((time, task.clone()));
        Record::Line(Line { time, task, text: data.slice_ref(text) })
    }
}

fn split(line: &[u8]) -> Option<(SystemTime, TaskId, &[u8])> {
    let mut parts = line.splitn(3, |byte| *byte == b' ');
    let time = parse_rfc3339(str::from_utf8(parts.next()?).ok()?)?;
    let mut details = str::from_utf8(parts.next()?).ok()?.split(',');
    let task = details.find_map(|it| it.strip_prefix("com.docker.swarm.task.id="))?;
    Some((time, TaskId(task.to_owned()), parts.next()?))
}

fn notice(text: &[u8]) -> Record {
    let text = String::from_utf8_lossy(text);
    let cause = text.rsplit_once("warning: ").map_or(&*text, |(_, cause)| cause);
    Record::Notice(cause.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use tokio_util::codec::Decoder as _;

    use super::*;

    const LINE: &[u8] =
        b"1970-01-01T00:00:00.000000000Z a=b,com.docker.swarm.task.id=t  two words\xff\r\n";
    const NOTICE: &[u8] = b"Error grabbing logs: rpc error: warning: incomplete\n";

    #[test]
    fn frames_and_lines_give_the_same_records_however_they_arrive() -> io::Result<()> {
        let frame =
            |channel, data: &[u8]| [&[channel, 0, 0, 0, 0, 0, 0, data.len() as u8], data].concat();
        for stream in [[frame(2, LINE), frame(3, NOTICE)].concat(), [LINE, NOTICE].concat()] {
            let (mut decoder, mut buffer) = (Decoder::default(), BytesMut::new());
            let mut records = Vec::new();
            for byte in stream {
                buffer.extend([byte]);
                records.extend(decoder.decode(&mut buffer)?);
            }
            let text = Bytes::from_static(b" two words\xff");
            let line = Line { time: SystemTime::UNIX_EPOCH, task: TaskId("t".into()), text };
            assert_eq!(records, [Record::Line(line), Record::Notice("incomplete".into())]);
        }
        Ok(())
    }
}

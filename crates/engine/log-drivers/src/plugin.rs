//! The driver for log plugins: writes each message into the plugin's pipe as a protocol buffer after its length.
//!
//! Mirrors moby's `LogEntry`. The daemon creates the pipe and tells the plugin about it (`plugin::logs` in the crate
//! `engine`).

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::Path;

use crate::message::{Message, Sink};

/// A plugin's pipe.
pub(super) struct Pipe(File);

/// Opens a pipe for reading too, so that messages wait in it while the plugin restarts.
pub fn open_pipe(path: &Path) -> io::Result<File> {
    // The plugin can write to the pipe's directory.
    let file = File::options().read(true).write(true).custom_flags(libc::O_NOFOLLOW).open(path)?;
    if file.metadata()?.file_type().is_fifo() {
        Ok(file)
    } else {
        Err(io::Error::other(format!("{} is not a pipe", path.display())))
    }
}

pub(super) fn open(path: &Path) -> io::Result<Pipe> {
    open_pipe(path).map(Pipe)
}

impl Sink for Pipe {
    fn send(&mut self, message: &Message) -> io::Result<()> {
        self.0.write_all(&frame(message))
    }
}

fn frame(message: &Message) -> Vec<u8> {
    let mut frame = vec![0; 4];
    bytes(&mut frame, 1, if message.is_stderr { b"stderr" } else { b"stdout" });
    number(&mut frame, 2, message.nanos);
    bytes(&mut frame, 3, &message.line);
    if let Some(partial) = &message.partial {
        let mut place = Vec::new();
        number(&mut place, 1, partial.is_last.into());
        bytes(&mut place, 2, partial.id.as_bytes());
        number(&mut place, 3, partial.ordinal);
        number(&mut frame, 4, 1);
        bytes(&mut frame, 5, &place);
    }
    let length = u32::try_from(frame.len() - 4).unwrap_or(u32::MAX);
    frame[..4].copy_from_slice(&length.to_be_bytes());
    frame
}

fn number(output: &mut Vec<u8>, field: u8, value: u64) {
    output.push(field << 3);
    varint(output, value);
}

fn bytes(output: &mut Vec<u8>, field: u8, value: &[u8]) {
    output.push(field << 3 | 2);
    varint(output, value.len() as u64);
    output.extend_from_slice(value);
}

fn varint(output: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        output.push(value as u8 | 0x80);
        value >>= 7;
    }
    output.push(value as u8);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Partial;

    #[test]
    fn frames_a_piece_of_a_line() {
        let partial = Some(Partial { id: "i".to_owned(), ordinal: 2, is_last: true });
        let message = Message { is_stderr: true, nanos: 300, line: b"hi".to_vec(), partial };
        let expected = b"\0\0\0\x1a\x0a\x06stderr\x10\xac\x02\x1a\x02hi\x20\x01\x2a\x07\x08\x01\x12\x01i\x18\x02";
        assert_eq!(frame(&message), expected);
    }
}

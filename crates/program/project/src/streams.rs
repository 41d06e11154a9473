//! Connects the user's standard streams to those of a command in a container.

use std::io::{self, Read as _, Write as _};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::process::Wiring;
use crate::terminal::{self, RawMode};
use crate::{Error, Manager};

/// A frame begins with its channel, three zeros, and its length.
const HEADER_BYTES: usize = 8;
/// Daemons send much smaller frames.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// The size of a pipe's buffer.
const CHUNK_BYTES: usize = 64 << 10;
/// How long the output of a command that has ended may pause. That of a lost node would never end.
const LAST_OUTPUT_MAX: Duration = Duration::from_secs(10);
/// The parameter that asks for a [`Channel::Mark`] before and after the output.
pub(crate) const WITH_MARKS: &str = "swarmMarks=1";

/// Where the data of a frame belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Channel {
    Output,
    Errors,
    /// It is an error of the daemon.
    Daemon,
    /// It has no data, and stands before or after the output.
    Mark,
}

/// How much of a command's output has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// There was no mark, as with a terminal, an earlier version or Docker Engine.
    Unknown,
    /// Only the first mark has arrived.
    Partial,
    Complete,
}

impl Delivery {
    fn after_mark(self) -> Self {
        match self {
            Self::Unknown => Self::Partial,
            Self::Partial | Self::Complete => Self::Complete,
        }
    }

    /// Passes a command's exit status on, unless a script would then take a part of the output for the whole.
    pub(crate) fn confirm(self, status: u8) -> Result<u8, Error> {
        if status == 0 && self == Self::Partial { Err(Error::OutputLost) } else { Ok(status) }
    }
}

/// Takes the first frame from a buffer, if it is complete.
pub(crate) fn take_frame(buffer: &mut BytesMut) -> io::Result<Option<(Channel, Bytes)>> {
    let Some(length) = buffer.get(4..HEADER_BYTES).map(|mut it| it.get_u32() as usize) else {
        return Ok(None);
    };
    let channel = match buffer[0] {
        0 if length == 0 => Channel::Mark,
        0 | 1 if length <= FRAME_BYTES_MAX => Channel::Output,
        2 if length <= FRAME_BYTES_MAX => Channel::Errors,
        3 if length <= FRAME_BYTES_MAX => Channel::Daemon,
        _ => return Err(io::Error::other("the daemon has sent an invalid frame")),
    };
    if buffer.len() < HEADER_BYTES + length {
        return Ok(None);
    }
    buffer.advance(HEADER_BYTES);
    Ok(Some((channel, buffer.split_to(length).freeze())))
}

/// Copies in both directions until the output ends. `object` is the path of the exec or the container, and `ended` tells
/// that the command has ended.
pub(crate) async fn connect(
    stream: impl AsyncRead + AsyncWrite,
    wiring: Wiring,
    (manager, object): (Manager, &str),
    ended: &CancellationToken,
) -> io::Result<Delivery> {
    let _raw = wiring.has_terminal.then(RawMode::enter).transpose()?;
    let (from_command, to_command) = tokio::io::split(stream);
    tokio::select! {
        copied = copy_output(from_command, wiring, ended) => copied,
        never = copy_input(to_command), if wiring.has_input => match never {},
        never = terminal::follow_size(manager, object), if wiring.has_terminal => match never {},
    }
}

async fn copy_input(mut to_command: impl AsyncWrite + Unpin) -> ! {
    let (sender, mut chunks) = mpsc::channel(1);
    // A read of standard input can't be cancelled, so it gets a thread for which nobody waits.
    std::thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            match io::stdin().read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(length @ 1..) if sender.blocking_send(buffer[..length].to_vec()).is_ok() => {}
                _ => return,
            }
        }
    });
    // The command may end without reading everything.
    while let Some(chunk) = chunks.recv().await
        && to_command.write_all(&chunk).await.is_ok()
        && to_command.flush().await.is_ok()
    {}
    let _ = to_command.shutdown().await;
    std::future::pending().await
}

/// Fails only if the user's output does.
async fn copy_output(
    mut from_command: impl AsyncRead + Unpin,
    wiring: Wiring,
    ended: &CancellationToken,
) -> io::Result<Delivery> {
    let mut delivery = Delivery::Unknown;
    let mut buffer = BytesMut::new();
    loop {
        buffer.reserve(CHUNK_BYTES);
        let silence = async {
            ended.cancelled().await;
            tokio::time::sleep(LAST_OUTPUT_MAX).await;
        };
        let length = tokio::select! {
            read = from_command.read_buf(&mut buffer) => read.unwrap_or(0),
            () = silence => 0,
        };
        if length == 0 {
            return Ok(delivery);
        }
        let mut parts = Vec::new();
        if wiring.has_terminal {
            parts.push((Channel::Output, buffer.split().freeze()));
        }
        while let Some(frame) = take_frame(&mut buffer)? {
            if frame.0 == Channel::Mark {
                delivery = delivery.after_mark();
            }
            parts.push(frame);
        }
        // A slow reader must not hold up the input, or the signs of life that keep a one-off running.
        tokio::task::spawn_blocking(move || parts.iter().try_for_each(write)).await??;
    }
}

fn write((channel, data): &(Channel, Bytes)) -> io::Result<()> {
    match channel {
        Channel::Output => io::stdout().write_all(data).and_then(|()| io::stdout().flush()),
        Channel::Errors | Channel::Daemon => io::stderr().write_all(data),
        Channel::Mark => Ok(()),
    }
}

//! Frames on a byte stream: the length, a CRC-32, and the message.

use std::io::{BufReader, Read, Write};

use swarm_blocking::frame::{FrameError, Framing};

use crate::error::{CopyError, Result};
use crate::frame::{Envelope, Frame, VolumeHeader, Volumes};
use crate::send::Pass;

/// More than a listing or a block takes. It also limits the extended attributes of one file.
const FRAME_BYTES_MAX: usize = 2 << 20;
/// Small frames are collected up to this size, so that small files need few writes.
const BUFFER_BYTES: usize = 128 << 10;
/// How much of the other side's reason is kept; it ends up in a task's status.
const REASON_BYTES_MAX: usize = 1024;

/// One end of a stream between a sender and a receiver.
pub struct Wire<S> {
    stream: BufReader<S>,
    unsent: Vec<u8>,
    received: Vec<u8>,
}

impl<S: Read + Write> Wire<S> {
    /// Speaks the protocol on `stream`.
    pub fn new(stream: S) -> Self {
        let stream = BufReader::with_capacity(BUFFER_BYTES, stream);
        Self { stream, unsent: Vec::new(), received: Vec::new() }
    }

    /// The stream below.
    pub fn stream(&mut self) -> &mut S {
        self.stream.get_mut()
    }

    /// Tells the receiver which volumes follow.
    pub fn announce(&mut self, headers: Vec<VolumeHeader>, pass: Pass) -> Result<()> {
        self.send(Frame::Volumes(Volumes { headers, is_final: pass == Pass::Final }))?;
        self.flush()
    }

    /// The volumes that the sender has announced. Their names are not checked. A live pass is refused if the receiver
    /// `needs` a final one.
    pub fn announced(&mut self, needs: Pass) -> Result<Vec<VolumeHeader>> {
        match self.receive()? {
            Frame::Volumes(volumes) if volumes.is_final || needs == Pass::Live => {
                Ok(volumes.headers)
            }
            Frame::Volumes(_) => Err(CopyError::Protocol("volumes that may still change")),
            _ => Err(CopyError::Protocol("no list of volumes")),
        }
    }

    /// Tells the receiver why nothing more follows.
    pub fn refuse(&mut self, reason: &impl ToString) -> Result<()> {
        self.send(Frame::Refusal(reason.to_string()))?;
        self.flush()
    }

    pub(crate) fn send(&mut self, frame: Frame) -> Result<()> {
        Framing::Checksummed.encode(&Envelope { frame: Some(frame) }, &mut self.unsent);
        if self.unsent.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    pub(crate) fn flush(&mut self) -> Result<()> {
        if self.unsent.is_empty() {
            return Ok(());
        }
        let stream = self.stream.get_mut();
        let written = stream.write_all(&self.unsent).and_then(|()| stream.flush());
        self.unsent.clear();
        written.map_err(CopyError::Connection)
    }

    /// Sends what was collected, and waits for the next frame.
    pub(crate) fn receive(&mut self) -> Result<Frame> {
        self.flush()?;
        let read = Framing::Checksummed.read(&mut self.stream, FRAME_BYTES_MAX, &mut self.received);
        let envelope: Envelope = read.map_err(|error| match error {
            FrameError::Connection(error) => CopyError::Connection(error),
            FrameError::TooLarge(_) => CopyError::Protocol("a frame that is too large"),
            FrameError::Checksum => CopyError::Protocol("a frame with a wrong checksum"),
            FrameError::Invalid(_) => CopyError::Protocol("an unknown frame"),
        })?;
        match envelope.frame {
            Some(Frame::Refusal(mut reason)) => {
                reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
                Err(CopyError::Refused(reason))
            }
            Some(frame) => Ok(frame),
            None => Err(CopyError::Protocol("an unknown frame")),
        }
    }
}

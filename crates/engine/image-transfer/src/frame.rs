//! Messages on the stream, and their limits.

use std::io::{Read, Write};

use prost::Message;
use swarm_base::error::{Error, Result, io};
use swarm_blocking::frame::{FrameError, Framing};

pub(crate) fn write(stream: &mut impl Write, message: &impl Message) -> Result<()> {
    let mut bytes = Vec::new();
    Framing::Plain.encode(message, &mut bytes);
    stream.write_all(&bytes).and_then(|()| stream.flush()).map_err(io("sending"))
}

pub(crate) fn read<M: Message + Default>(stream: &mut impl Read, bytes_max: usize) -> Result<M> {
    Framing::Plain.read(stream, bytes_max, &mut Vec::new()).map_err(|error| match error {
        FrameError::Connection(error) => io("receiving")(error),
        error => Error::invalid(error.to_string()),
    })
}

/// The limit of all messages but the description. They have at most a number for each layer.
pub(crate) const SHORT_BYTES_MAX: usize = 16 << 10;
/// The size of the buffers for archives. Larger ones save no more time.
pub(crate) const BUFFER_BYTES: usize = 256 << 10;

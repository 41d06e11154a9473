//! Messages on the stream: four bytes of length, and a protocol buffer.

use std::io::{Read, Write};

use prost::Message;
use swarm_base::error::{Error, Result, io};

pub(crate) fn write(stream: &mut impl Write, message: &impl Message) -> Result<()> {
    let length = u32::try_from(message.encoded_len()).unwrap_or(u32::MAX);
    let mut bytes = length.to_be_bytes().to_vec();
    bytes.extend(message.encode_to_vec());
    stream.write_all(&bytes).and_then(|()| stream.flush()).map_err(io("sending"))
}

pub(crate) fn read<M: Message + Default>(stream: &mut impl Read, bytes_max: usize) -> Result<M> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).map_err(io("receiving"))?;
    let length = u32::from_be_bytes(length) as usize;
    if length > bytes_max {
        return Err(Error::invalid(format!(
            "the other node's message has more than {bytes_max} bytes"
        )));
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).map_err(io("receiving"))?;
    M::decode(bytes.as_slice())
        .map_err(|error| Error::invalid(format!("invalid message from the other node: {error}")))
}

/// The limit of all messages but the description. They have at most a number for each layer.
pub(crate) const SHORT_BYTES_MAX: usize = 16 << 10;
/// The size of the buffers for archives. Larger ones save no more time.
pub(crate) const BUFFER_BYTES: usize = 256 << 10;

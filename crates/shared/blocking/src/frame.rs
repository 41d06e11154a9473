//! Protocol buffers on a stream of bytes. Each has its length in front, as four bytes in network order.

use std::io::{self, Read};

use prost::{DecodeError, Message};

/// Whether a CRC-32 of the message follows its length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    /// The length, and the message.
    Plain,
    /// The length, the checksum, and the message.
    Checksummed,
}

/// Why no message could be read.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum FrameError {
    #[error(transparent)]
    Connection(#[from] io::Error),
    #[error("the other node's message has more than {0} bytes")]
    TooLarge(usize),
    #[error("the other node's message has a wrong checksum")]
    Checksum,
    #[error("invalid message from the other node: {0}")]
    Invalid(#[from] DecodeError),
}

impl Framing {
    /// Appends the frame of a message to `output`.
    pub fn encode(self, message: &impl Message, output: &mut Vec<u8>) {
        let body = message.encode_to_vec();
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        output.extend_from_slice(&length.to_be_bytes());
        if self == Self::Checksummed {
            output.extend_from_slice(&crc32fast::hash(&body).to_be_bytes());
        }
        output.extend_from_slice(&body);
    }

    /// Reads one frame, and no byte after it. `buffer` grows to `bytes_max` at most, and serves the next call too.
    pub fn read<M: Message + Default>(
        self,
        stream: &mut impl Read,
        bytes_max: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<M, FrameError> {
        let length = read_number(stream)? as usize;
        let checksum = (self == Self::Checksummed).then(|| read_number(stream)).transpose()?;
        if length > bytes_max {
            return Err(FrameError::TooLarge(bytes_max));
        }
        if buffer.len() < length {
            *buffer = vec![0; length];
        }
        let body = &mut buffer[..length];
        stream.read_exact(body)?;
        if checksum.is_some_and(|checksum| checksum != crc32fast::hash(body)) {
            return Err(FrameError::Checksum);
        }
        Ok(M::decode(&*body)?)
    }
}

fn read_number(stream: &mut impl Read) -> io::Result<u32> {
    let mut bytes = [0; 4];
    stream.read_exact(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions must agree on these bytes.
    const PLAIN: &[u8] = b"\0\0\0\x04\x0a\x02hi";
    const CHECKSUMMED: &[u8] = b"\0\0\0\x04\xd4\x37\xd3\x45\x0a\x02hi";

    #[test]
    fn frames_have_the_released_layout() {
        for (framing, expect) in [(Framing::Plain, PLAIN), (Framing::Checksummed, CHECKSUMMED)] {
            let mut bytes = Vec::new();
            framing.encode(&"hi".to_owned(), &mut bytes);
            assert_eq!(bytes, expect);

            bytes.extend_from_slice(b"rest");
            let mut stream = bytes.as_slice();
            let message: String = framing.read(&mut stream, 4, &mut vec![7; 9]).expect("a message");
            assert_eq!((message.as_str(), stream), ("hi", &b"rest"[..]));
        }
    }

    #[test]
    fn bad_frames_are_refused() {
        let mut damaged = CHECKSUMMED.to_vec();
        damaged[10] = b'H';
        for (framing, mut stream, expect) in [
            (Framing::Plain, &b"\xff\xff\xff\xff"[..], "has more than 4 bytes"),
            (Framing::Plain, &PLAIN[..6], "failed to fill whole buffer"),
            (Framing::Plain, b"\0\0\0\x01\xff", "invalid message"),
            (Framing::Checksummed, &damaged, "wrong checksum"),
        ] {
            let error = framing.read::<String>(&mut stream, 4, &mut Vec::new()).expect_err(expect);
            assert!(error.to_string().contains(expect), "{error}");
        }
    }
}

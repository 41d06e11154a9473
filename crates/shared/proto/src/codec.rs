//! The codec of all gRPC calls: that of `tonic_prost`, with smaller buffers.
//!
//! A manager has several open streams per node, and most of them are idle. The usual buffer of 8 KiB for each would
//! account for most of the memory that a node costs.

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// Enough for heartbeats, task statuses and most responses. For larger messages a buffer grows at once to the size they
/// need.
const BUFFER_BYTES: usize = 256;
/// Messages that are ready are sent together up to this size, as in `tonic`.
const BATCH_BYTES: usize = 32 * 1024;

/// The codec of all generated services.
#[derive(Debug)]
pub struct LeanCodec<T, U>(PhantomData<fn(T) -> U>);

impl<T, U> Default for LeanCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for LeanCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = LeanEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> LeanEncoder<T> {
        LeanEncoder(PhantomData)
    }

    fn decoder(&mut self) -> ProstDecoder<U> {
        ProstDecoder::new(settings())
    }
}

/// Encodes into a buffer of the message's length.
#[derive(Debug)]
pub struct LeanEncoder<T>(PhantomData<fn(T)>);

impl<T: Message> Encoder for LeanEncoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buf: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buf.reserve(item.encoded_len());
        item.encode_raw(buf);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        settings()
    }
}

fn settings() -> BufferSettings {
    BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
}

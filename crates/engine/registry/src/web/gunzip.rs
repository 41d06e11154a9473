//! Decodes a body that was sent with `Content-Encoding: gzip`.

use std::io::{self, Cursor, Write as _};

use flate2::write::MultiGzDecoder;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio_util::io::StreamReader;

/// How much is decoded at a time. It can grow a thousandfold.
const PIECE_BYTES: usize = 4096;

struct Decoding<R> {
    body: R,
    decoder: MultiGzDecoder<Vec<u8>>,
    has_begun: bool,
    has_ended: bool,
}

/// The decoded body. Reading fails if the body is damaged or incomplete.
pub(super) fn gunzip(body: impl AsyncRead + Send + Unpin) -> impl AsyncRead + Send {
    let decoder = MultiGzDecoder::new(Vec::new());
    let decoding = Decoding { body, decoder, has_begun: false, has_ended: false };
    StreamReader::new(futures::stream::try_unfold(decoding, Decoding::next))
}

impl<R: AsyncRead + Unpin> Decoding<R> {
    async fn next(mut self) -> io::Result<Option<(Cursor<Vec<u8>>, Self)>> {
        if self.has_ended {
            return Ok(None);
        }
        let mut piece = [0; PIECE_BYTES];
        let count = self.body.read(&mut piece).await?;
        if count > 0 {
            self.has_begun = true;
            self.decoder.write_all(&piece[..count]).map_err(undecodable)?;
        } else {
            self.has_ended = true;
            // Servers send an empty file without a gzip header.
            if self.has_begun {
                self.decoder.try_finish().map_err(undecodable)?;
            }
        }
        let decoded = std::mem::take(self.decoder.get_mut());
        Ok(Some((Cursor::new(decoded), self)))
    }
}

fn undecodable(error: io::Error) -> io::Error {
    io::Error::other(format!("the server's Content-Encoding is gzip, but decoding fails: {error}"))
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    async fn decode(body: &[u8]) -> io::Result<Vec<u8>> {
        let mut decoded = Vec::new();
        Box::pin(gunzip(body)).read_to_end(&mut decoded).await?;
        Ok(decoded)
    }

    #[tokio::test]
    async fn only_complete_bodies_are_decoded() {
        let text: Vec<u8> = (0..50_000u32).flat_map(u32::to_le_bytes).collect();
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&text).expect("in memory");
        let body = encoder.finish().expect("in memory");
        assert!(decode(&body).await.expect("one member") == text);
        assert!(decode(&body.repeat(2)).await.expect("two members") == text.repeat(2));
        assert!(decode(b"").await.expect("no member").is_empty());
        for bad in
            [&body[..5], &body[..body.len() / 2], &body[..body.len() - 1], b"this is plain text"]
        {
            let error = decode(bad).await.expect_err("refused").to_string();
            assert!(error.contains("Content-Encoding"), "{error}");
        }
    }
}

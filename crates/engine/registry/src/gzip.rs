//! Compresses a layer for a push, as one ordinary gzip stream (RFC 1952).
//!
//! Much of a layer is compressed already: packages, archives, media. Deflate is slowest on such data and gains nothing,
//! so each block is sampled first, and stored as it is if it looks random.

use std::io::{self, Write};

use flate2::{Compress, Compression, Crc, FlushCompress};

/// No name and no time, so that the same layer always gives the same blob.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// Blocks are compressed on their own. At this size that costs about one percent.
const BLOCK_BYTES: usize = 256 * 1024;
/// Higher levels take twice the time for a few percent.
const LEVEL: u32 = 2;
/// Every so many bytes one is sampled. A prime avoids the periods of tables.
const SAMPLE_STEP: usize = 61;

/// A gzip stream that is being written.
pub(super) struct Gzip<W> {
    output: W,
    block: Vec<u8>,
    compressed: Vec<u8>,
    deflate: Compress,
    crc: Crc,
}

impl<W: Write> Gzip<W> {
    pub(super) fn new(mut output: W) -> io::Result<Self> {
        output.write_all(&HEADER)?;
        Ok(Self {
            output,
            block: Vec::with_capacity(BLOCK_BYTES),
            // Deflate never grows its input nearly this much.
            compressed: vec![0; 2 * BLOCK_BYTES],
            deflate: Compress::new(Compression::new(LEVEL), false),
            crc: Crc::new(),
        })
    }

    /// Ends the stream.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.write_block()?;
        stored(&mut self.output, &[], true)?;
        self.output.write_all(&self.crc.sum().to_le_bytes())?;
        self.output.write_all(&self.crc.amount().to_le_bytes())
    }

    fn write_block(&mut self) -> io::Result<()> {
        self.crc.update(&self.block);
        if looks_random(&self.block) {
            for part in self.block.chunks(u16::MAX.into()) {
                stored(&mut self.output, part, false)?;
            }
        } else {
            self.deflate.reset();
            // The flush ends the block at a whole byte.
            self.deflate.compress(&self.block, &mut self.compressed, FlushCompress::Sync)?;
            let length = usize::try_from(self.deflate.total_out()).unwrap_or(usize::MAX);
            if self.deflate.total_in() < self.block.len() as u64 || length >= self.compressed.len()
            {
                return Err(io::Error::other("a block was not compressed completely"));
            }
            self.output.write_all(&self.compressed[..length])?;
        }
        self.block.clear();
        Ok(())
    }
}

impl<W: Write> Write for Gzip<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.block.len() == BLOCK_BYTES {
            self.write_block()?;
        }
        let count = bytes.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    /// Does nothing: where blocks end must depend on the content alone.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes a deflate block without compression (RFC 1951, 3.2.4).
fn stored(output: &mut impl Write, part: &[u8], is_last: bool) -> io::Result<()> {
    let [low, high] = u16::try_from(part.len()).map_err(io::Error::other)?.to_le_bytes();
    output.write_all(&[u8::from(is_last), low, high, !low, !high])?;
    output.write_all(part)
}

/// Whether two sampled bytes are equal hardly more often than in random data, where the chance is 1 in 256.
fn looks_random(block: &[u8]) -> bool {
    let mut counts = [0u64; 256];
    let mut samples = 0u64;
    let mut equal_pairs = 0;
    for byte in block.iter().step_by(SAMPLE_STEP) {
        equal_pairs += counts[usize::from(*byte)];
        counts[usize::from(*byte)] += 1;
        samples += 1;
    }
    let pairs = samples * samples.saturating_sub(1) / 2;
    equal_pairs * 200 <= pairs
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn any_mix_of_blocks_is_one_gzip_stream() {
        let mut state = 1u64;
        let mut next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            state.to_be_bytes()[0]
        };
        let random: Vec<u8> = (0..2 * BLOCK_BYTES).map(|_| next()).collect();
        let text = b"a line of text\n".repeat(BLOCK_BYTES / 10);
        let letters: Vec<u8> = random.iter().map(|byte| byte % 128).collect();
        assert!(looks_random(&random) && !looks_random(&text) && !looks_random(&letters));
        for content in [Vec::new(), vec![7], [&*text, &random, &letters, &text, &random].concat()] {
            let mut compressed = Vec::new();
            let mut again = Vec::new();
            let mut gzip = Gzip::new(&mut compressed).expect("in memory");
            gzip.write_all(&content).and_then(|()| gzip.finish()).expect("in memory");
            flate2::read::GzDecoder::new(&*compressed).read_to_end(&mut again).expect("valid");
            assert!(again == content);
            assert!(compressed.len() <= content.len() * 3 / 4 + 32);
        }
    }
}

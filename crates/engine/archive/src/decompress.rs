//! Decompression of layers and archives: plain, gzip, bzip2, xz or zstd, recognized by their first bytes.
//!
//! Media types and file names are wrong so often (handmade archives, `.tar.gz` named `.tar`) that only the content
//! counts, as in Docker.

use std::io::{self, BufRead, BufReader, Read};

use bzip2::bufread::MultiBzDecoder;
use flate2::bufread::GzDecoder;
use lzma_rust2::XzReader;
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// The first bytes of a gzip stream.
pub const GZIP: [u8; 2] = [0x1f, 0x8b];
const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// Zstandard's skippable frames begin with one of sixteen magic numbers (RFC 8878, 3.1.2).
const ZSTD_SKIPPABLE: [u8; 3] = [0x2a, 0x4d, 0x18];
const BZIP2: [u8; 3] = *b"BZh";
const XZ: [u8; 6] = [0xfd, b'7', b'z', b'X', b'Z', 0];
const BUFFER: usize = 64 * 1024;
/// An archive declares how much memory its decompression needs: up to 4 GiB with xz, and 4 TiB with zstd. `xz -9` makes
/// archives that need 65 MiB, `zstd --long` 128 MiB, which is also the default limit of `zstd -d`.
const MEMORY_MIB_MAX: u32 = 128;

/// Wraps `source` so that it reads decompressed bytes.
pub fn decompress<'a>(source: impl Read + Send + 'a) -> io::Result<Box<dyn Read + Send + 'a>> {
    let (head, source) = peek::<6>(source)?;
    let source = BufReader::with_capacity(BUFFER, source);
    if head.starts_with(&GZIP) {
        return Ok(Box::new(Gzip(Some(GzDecoder::new(source)))));
    }
    if head.starts_with(&ZSTD) || is_skippable(&head) {
        return Ok(Box::new(Zstd { source, decoder: FrameDecoder::new(), inside: false }));
    }
    if head.starts_with(&BZIP2) {
        return Ok(Box::new(MultiBzDecoder::new(source)));
    }
    if head.starts_with(&XZ) {
        return Ok(Box::new(Xz(XzReader::new_mem_limit(source, true, MEMORY_MIB_MAX * 1024))));
    }
    Ok(Box::new(source))
}

/// Reads up to `N` bytes ahead; returns them with a reader that still starts at the first byte.
fn peek<const N: usize>(mut source: impl Read) -> io::Result<(Vec<u8>, impl Read)> {
    let mut head = Vec::with_capacity(N);
    source.by_ref().take(N as u64).read_to_end(&mut head)?;
    Ok((head.clone(), io::Cursor::new(head).chain(source)))
}

fn is_skippable(head: &[u8]) -> bool {
    head.len() >= 4 && head[0] & 0xf0 == 0x50 && head[1..4] == ZSTD_SKIPPABLE
}

/// A gzip stream may consist of many members, and end in zeros: bsdtar fills up the last block when it writes to a pipe.
struct Gzip<R>(Option<GzDecoder<R>>);

impl<R: BufRead> Read for Gzip<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.0 {
            let count = member.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            let has_more = skip_zeros(member.get_mut())?;
            let source = self.0.take().filter(|_| has_more).map(GzDecoder::into_inner);
            self.0 = source.map(GzDecoder::new);
        }
        Ok(0)
    }
}

/// Returns whether anything follows the zeros.
fn skip_zeros(source: &mut impl BufRead) -> io::Result<bool> {
    loop {
        let buffered = source.fill_buf()?;
        let zeros = buffered.iter().take_while(|byte| **byte == 0).count();
        if zeros == 0 {
            return Ok(!buffered.is_empty());
        }
        source.consume(zeros);
    }
}

/// Replaces the error for archives that need too much memory by one that names the limit.
struct Xz<R: Read>(XzReader<R>);

impl<R: Read> Read for Xz<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::OutOfMemory => too_much_memory(),
            _ => error,
        })
    }
}

fn too_much_memory() -> io::Error {
    invalid(format!("decompressing it takes more than {MEMORY_MIB_MAX} MiB of memory"))
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// A zstd stream may consist of many frames (parallel compressors, seekable formats); the library decodes one at a
/// time.
struct Zstd<R: BufRead> {
    source: R,
    decoder: FrameDecoder,
    inside: bool,
}

impl<R: BufRead> Zstd<R> {
    /// Starts the next frame; false at the end of the stream.
    fn next_frame(&mut self) -> io::Result<bool> {
        while !self.source.fill_buf()?.is_empty() {
            // The magic number and the first byte after it.
            let mut header = vec![0; 5];
            self.source.read_exact(&mut header)?;
            if is_skippable(&header) {
                let mut length = [header[4], 0, 0, 0];
                self.source.read_exact(&mut length[1..])?;
                let length = u64::from(u32::from_le_bytes(length));
                io::copy(&mut self.source.by_ref().take(length), &mut io::sink())?;
                continue;
            }
            let fields = ZstdFields::of(header[4]);
            header.resize(5 + fields.window + fields.dictionary + fields.size, 0);
            self.source.read_exact(&mut header[5..])?;
            // The library would use as much memory as the first frame's header declares.
            if fields.memory(&header[5..]) > u64::from(MEMORY_MIB_MAX) << 20 {
                return Err(too_much_memory());
            }
            self.decoder = FrameDecoder::new();
            self.decoder.init(header.as_slice()).map_err(invalid)?;
            return Ok(true);
        }
        Ok(false)
    }
}

/// The lengths of the fields in a frame's header, in bytes (RFC 8878, 3.1.1.1).
struct ZstdFields {
    window: usize,
    dictionary: usize,
    size: usize,
}

impl ZstdFields {
    fn of(descriptor: u8) -> Self {
        let is_single_segment = descriptor & 0x20 != 0;
        Self {
            window: usize::from(!is_single_segment),
            dictionary: [0, 1, 2, 4][usize::from(descriptor & 3)],
            size: [usize::from(is_single_segment), 2, 4, 8][usize::from(descriptor >> 6)],
        }
    }

    /// How much decompressed data must be kept to decode what follows: the window, or everything.
    fn memory(&self, fields: &[u8]) -> u64 {
        if self.window == 0 {
            let mut size = [0; 8];
            size[..self.size].copy_from_slice(&fields[self.dictionary..]);
            return u64::from_le_bytes(size);
        }
        let base = 1u64 << (10 + (fields[0] >> 3));
        base + base / 8 * u64::from(fields[0] & 7)
    }
}

impl<R: BufRead> Read for Zstd<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if !self.inside {
                self.inside = self.next_frame()?;
                if !self.inside {
                    return Ok(0);
                }
            }
            while self.decoder.can_collect() < buffer.len() && !self.decoder.is_finished() {
                let wanted = BlockDecodingStrategy::UptoBytes(buffer.len());
                self.decoder.decode_blocks(&mut self.source, wanted).map_err(invalid)?;
            }
            let count = self.decoder.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            self.inside = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};
    use std::io::Write;

    fn check(input: &[u8], expect: &[u8]) {
        let mut output = Vec::new();
        decompress(input).expect("recognized").read_to_end(&mut output).expect("decompressed");
        assert_eq!(output, expect);
    }

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(text).expect("in memory");
        encoder.finish().expect("in memory")
    }

    fn bzip2(text: &[u8]) -> Vec<u8> {
        let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        encoder.write_all(text).expect("in memory");
        encoder.finish().expect("in memory")
    }

    fn xz(text: &[u8]) -> Vec<u8> {
        let options = lzma_rust2::XzOptions::with_preset(0);
        let mut writer = lzma_rust2::XzWriter::new(Vec::new(), options).expect("options");
        writer.write_all(text).expect("in memory");
        writer.finish().expect("in memory")
    }

    #[test]
    fn formats_are_recognized_by_their_content() {
        let text = b"some text, long enough to be compressed: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
        check(text, text);
        check(b"", b"");
        check(b"x", b"x");
        for compress in [gzip, bzip2, xz] {
            let member = compress(text);
            check(&[member.clone(), member].concat(), &[text.as_slice(), text].concat());
        }
        check(&[gzip(text), vec![0; 100_000]].concat(), text);
        let frame = compress_to_vec(text.as_slice(), CompressionLevel::Fastest);
        let skip = [0x52, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 1, 2, 3];
        check(
            &[skip.as_slice(), &frame, &skip, &frame].concat(),
            &[text.as_slice(), text].concat(),
        );
    }

    #[test]
    fn damaged_archives_are_refused() {
        let frame = compress_to_vec(b"text".as_slice(), CompressionLevel::Fastest);
        for whole in [frame, gzip(b"text"), bzip2(b"text"), xz(b"text")] {
            let cut = &whole[..whole.len() - 2];
            let mut output = Vec::new();
            assert!(decompress(cut).expect("recognized").read_to_end(&mut output).is_err());
            let garbage = [whole.as_slice(), b"garbage"].concat();
            let read = decompress(garbage.as_slice()).expect("recognized").read_to_end(&mut output);
            assert!(read.is_err(), "{:?}", &whole[..4]);
        }
    }

    #[test]
    fn archives_that_need_too_much_memory_are_refused() {
        let mut large = xz(b"text");
        // The dictionary size follows the filter's ID; 40 means 4 GiB. The header's checksum comes after it.
        let at = large.windows(2).position(|bytes| bytes == [0x21, 1]).expect("LZMA2") + 2;
        large[at] = 40;
        let header = usize::from(large[12]) * 4;
        let checksum = crc32(&large[12..12 + header]).to_le_bytes();
        large[12 + header..16 + header].copy_from_slice(&checksum);
        let zstd = |header: &[u8]| [&ZSTD, header, b"\x21\0\0text"].concat();
        for archive in [
            large,
            // A window of 1 GiB, one slightly above the limit, and a single segment that is too large.
            zstd(&[0, 20 << 3]),
            zstd(&[0, (17 << 3) | 1]),
            zstd(&[0xa0, 0, 0, 0, 0x10]),
        ] {
            let read = decompress(archive.as_slice()).expect("recognized").read(&mut [0; 10]);
            let message = read.expect_err("refused").to_string();
            assert_eq!(message, "decompressing it takes more than 128 MiB of memory");
        }
        check(&zstd(&[0, 17 << 3]), b"text");
        check(&zstd(&[0x20, 4]), b"text");
    }

    fn crc32(bytes: &[u8]) -> u32 {
        let mut crc = flate2::Crc::new();
        crc.update(bytes);
        crc.sum()
    }
}

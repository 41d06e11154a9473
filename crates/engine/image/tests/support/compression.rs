//! The compressions that an archive or a layer may have.

use std::io::Write;

use crate::support::archive::{Compress, gzip, plain};

/// All compressions and their names.
pub(crate) const COMPRESSIONS: [(Compress, &str); 5] =
    [(plain, "plain"), (gzip, "gzip"), (zstd, "zstd"), (xz, "xz"), (bzip2, "bzip2")];

fn zstd(bytes: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest)
}

fn xz(bytes: &[u8]) -> Vec<u8> {
    let options = lzma_rust2::XzOptions::with_preset(0);
    let mut encoder = lzma_rust2::XzWriter::new(Vec::new(), options).expect("options");
    encoder.write_all(bytes).expect("in memory");
    encoder.finish().expect("in memory")
}

fn bzip2(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    encoder.write_all(bytes).expect("in memory");
    encoder.finish().expect("in memory")
}

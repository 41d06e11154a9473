//! Content digests: the names of blobs, layers and images.
//!
//! Accepts only SHA-256, which every registry and engine in use has settled on. Refuses other algorithms.

use std::fmt;
use std::io::{self, Read};

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

const ALGORITHM: &str = "sha256";
const HEX_LEN: usize = 64;

/// `sha256:` and 64 lower-case hexadecimal digits, validated when it is parsed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Digest(String);

impl Digest {
    /// Parses `sha256:<hex>`; the messages are go-digest's.
    pub fn parse(text: &str) -> Result<Self> {
        let Some((algorithm, hex)) = text.split_once(':') else {
            return Err(Error::invalid("invalid checksum digest format"));
        };
        if algorithm != ALGORITHM {
            return Err(Error::invalid("unsupported digest algorithm"));
        }
        if hex.len() != HEX_LEN {
            return Err(Error::invalid("invalid checksum digest length"));
        }
        if !is_lower_hex(hex) {
            return Err(Error::invalid("invalid checksum digest format"));
        }
        Ok(Self(text.to_owned()))
    }

    /// The digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Self::from_hash(ring::digest::digest(&SHA256, bytes).as_ref())
    }

    /// The chain ID of a layer on top of `parent` (OCI image spec, "Layer ChainID").
    pub fn chain(parent: Option<&Digest>, diff_id: &Digest) -> Self {
        match parent {
            None => diff_id.clone(),
            Some(parent) => Self::of(format!("{parent} {diff_id}").as_bytes()),
        }
    }

    /// The hexadecimal part.
    pub fn hex(&self) -> &str {
        self.0.split_once(':').map_or("", |(_, hex)| hex)
    }

    /// The first 12 digits, as shown to users.
    pub fn short(&self) -> &str {
        self.hex().get(..12).unwrap_or_default()
    }

    /// The whole text, including the algorithm.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn from_hash(hash: &[u8]) -> Self {
        Self(format!("{ALGORITHM}:{}", hex::encode(hash)))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for Digest {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        Self::parse(&text)
    }
}

impl From<Digest> for String {
    fn from(digest: Digest) -> Self {
        digest.0
    }
}

/// Whether `text` consists of lower-case hexadecimal digits.
pub fn is_lower_hex(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

/// Computes a digest incrementally. `ring` is faster than `sha2` on processors without instructions for SHA-256, which
/// cheap servers often have.
pub struct Hasher(Context);

impl Default for Hasher {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Hasher {
    /// Adds bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of all bytes.
    pub fn finish(self) -> Digest {
        Digest::from_hash(self.0.finish().as_ref())
    }
}

/// Passes bytes through, counts them and computes their digest.
pub struct HashingReader<R> {
    inner: R,
    hash: Hasher,
    size: u64,
}

impl<R: Read> HashingReader<R> {
    /// Wraps a reader.
    pub fn new(inner: R) -> Self {
        Self { inner, hash: Hasher::default(), size: 0 }
    }

    /// Reads the rest, so that the digest also covers the padding after the end of an archive.
    pub fn finish(mut self) -> io::Result<(Digest, u64)> {
        io::copy(&mut self, &mut io::sink())?;
        Ok((self.hash.finish(), self.size))
    }
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.hash.update(&buffer[..count]);
        self.size += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_validated() {
        let good = format!("sha256:{}", "a".repeat(64));
        assert_eq!(Digest::parse(&good).expect("valid").short(), "aaaaaaaaaaaa");
        for (text, message) in [
            ("", "invalid checksum digest format"),
            ("sha256:ab", "invalid checksum digest length"),
            ("md5:abcd", "unsupported digest algorithm"),
            (&format!("sha256:{}", "A".repeat(64)), "invalid checksum digest format"),
            (&format!("sha256:../{}", "a".repeat(61)), "invalid checksum digest format"),
        ] {
            assert_eq!(Digest::parse(text).expect_err(text).to_string(), message, "{text}");
        }
    }

    #[test]
    fn chain_ids_follow_the_image_spec() {
        let first = Digest::of(b"a");
        let second = Digest::of(b"b");
        assert_eq!(Digest::chain(None, &first), first);
        assert_eq!(
            Digest::chain(Some(&first), &second),
            Digest::of(format!("{first} {second}").as_bytes())
        );
    }
}

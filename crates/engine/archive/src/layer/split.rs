//! Split data: what turns a layer's files back into the archive that they came from, byte for byte.
//!
//! The format is that of Docker's `tar-split.json.gz`, so layers that dockerd unpacked keep theirs. It has a JSON
//! object per line: either bytes of the archive (headers, padding) or the name of a file whose content follows there.
//! Unlike Docker, we store no checksum per file, since the digest of the whole archive is checked. The field `offset`
//! is our addition for sparse files.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use nix::fcntl::OFlag;
use serde::{Deserialize, Serialize};
use swarm_files::root::Root;

use crate::tarball::{COPY_BYTES, copy_with, inside};

/// The file's name in a layer's directory.
pub const FILE: &str = "tar-split.json.gz";

const CONTENT: u8 = 1;
const BYTES: u8 = 2;
/// Bytes of the archive are written out when this many have gathered.
const GATHERED_BYTES_MAX: usize = 64 * 1024;
/// Docker's longest lines hold the extension headers of one member, a few megabytes at most.
const LINE_BYTES_MAX: u64 = 16 << 20;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Line {
    #[serde(rename = "type")]
    kind: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// A name that is not UTF-8, in Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    name_raw: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    /// Bytes of the archive, in Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<String>,
}

/// A part of an archive.
enum Part {
    Bytes(Vec<u8>),
    Content { path: PathBuf, offset: u64, size: u64 },
}

/// Passes an archive through and writes its split data.
pub(crate) struct Splitter<R, W: Write> {
    archive: R,
    output: BufWriter<GzEncoder<W>>,
    gathered: Vec<u8>,
    /// How many of the next bytes are the content of a file.
    content_left: u64,
}

impl<R: Read, W: Write> Splitter<R, W> {
    pub(crate) fn new(archive: R, output: W) -> Self {
        let output =
            BufWriter::with_capacity(COPY_BYTES, GzEncoder::new(output, Compression::fast()));
        Self { archive, output, gathered: Vec::new(), content_left: 0 }
    }

    /// Notes that the next `size` bytes are those of the file `path` from `offset` on.
    pub(super) fn content(&mut self, path: &Path, offset: u64, size: u64) -> io::Result<()> {
        if size == 0 {
            return Ok(());
        }
        self.write_gathered()?;
        self.content_left = self.content_left.saturating_add(size);
        let name = path.to_str().map(str::to_owned);
        let name_raw = name.is_none().then(|| BASE64_STANDARD.encode(path.as_os_str().as_bytes()));
        let offset = Some(offset).filter(|offset| *offset > 0);
        self.write(&Line { kind: CONTENT, name, name_raw, size: Some(size), offset, payload: None })
    }

    /// Reads what follows the archive's last member, and completes the split data.
    pub(crate) fn finish(mut self) -> io::Result<W> {
        io::copy(&mut self, &mut io::sink())?;
        self.write_gathered()?;
        self.output.into_inner().map_err(io::IntoInnerError::into_error)?.finish()
    }

    fn write_gathered(&mut self) -> io::Result<()> {
        if self.gathered.is_empty() {
            return Ok(());
        }
        let payload = BASE64_STANDARD.encode(&self.gathered);
        self.gathered.clear();
        // Base64 needs no escaping.
        writeln!(self.output, r#"{{"type":{BYTES},"payload":"{payload}"}}"#)
    }

    fn write(&mut self, line: &Line) -> io::Result<()> {
        serde_json::to_writer(&mut self.output, line)?;
        self.output.write_all(b"\n")
    }
}

impl<R: Read, W: Write> Read for Splitter<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.archive.read(buffer)?;
        let content = usize::try_from(self.content_left).map_or(count, |left| left.min(count));
        self.content_left -= content as u64;
        self.gathered.extend_from_slice(&buffer[content..count]);
        if self.gathered.len() >= GATHERED_BYTES_MAX {
            self.write_gathered()?;
        }
        Ok(count)
    }
}

/// The length of the archive that `split` describes.
pub fn length(split: impl Read) -> io::Result<u64> {
    parts(split).try_fold(0u64, |length, part| {
        Ok(length.saturating_add(match part? {
            Part::Bytes(bytes) => bytes.len() as u64,
            Part::Content { size, .. } => size,
        }))
    })
}

/// Writes the archive that `split` describes, with the files in `directory`.
pub fn join(split: impl Read, directory: &Path, output: &mut impl Write) -> io::Result<()> {
    let root = Root::open(directory)?;
    let mut buffer = vec![0; COPY_BYTES];
    for part in parts(split) {
        match part? {
            Part::Bytes(bytes) => output.write_all(&bytes)?,
            Part::Content { size: 0, .. } => {}
            Part::Content { path, offset, size } => {
                let file = open(&root, &path, offset).map_err(|error| {
                    io::Error::new(error.kind(), format!("/{}: {error}", path.display()))
                })?;
                if copy_with(&mut buffer, &mut file.take(size), output)? < size {
                    return Err(damaged(format!("/{} is too short", path.display())));
                }
            }
        }
    }
    Ok(())
}

fn open(root: &Root, path: &Path, offset: u64) -> io::Result<File> {
    let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let mut file = File::from(root.open_in(path, flags)?);
    if !file.metadata()?.is_file() {
        return Err(damaged("not a regular file"));
    }
    if offset > 0 {
        file.seek(SeekFrom::Start(offset))?;
    }
    Ok(file)
}

fn parts(split: impl Read) -> impl Iterator<Item = io::Result<Part>> {
    let mut lines = BufReader::with_capacity(COPY_BYTES, MultiGzDecoder::new(split));
    let mut text = Vec::new();
    std::iter::from_fn(move || {
        text.clear();
        match lines.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut text) {
            Ok(0) => None,
            Ok(_) => Some(parse(&text)),
            Err(error) => Some(Err(error)),
        }
    })
}

fn parse(text: &[u8]) -> io::Result<Part> {
    let line: Line = serde_json::from_slice(text)?;
    let decode = |text: String| BASE64_STANDARD.decode(text).map_err(damaged);
    match line.kind {
        BYTES => Ok(Part::Bytes(decode(line.payload.unwrap_or_default())?)),
        CONTENT => {
            let name = match line.name_raw {
                Some(raw) => decode(raw)?,
                None => line.name.unwrap_or_default().into_bytes(),
            };
            let path = inside(Path::new(OsStr::from_bytes(&name)));
            Ok(Part::Content {
                path,
                offset: line.offset.unwrap_or(0),
                size: line.size.unwrap_or(0),
            })
        }
        other => Err(damaged(format!("{FILE} has an entry of the unknown type {other}"))),
    }
}

fn damaged(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(lines: &str) -> Result<String, String> {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join("a"), "content").expect("a file");
        let mut split = GzEncoder::new(Vec::new(), Compression::fast());
        split.write_all(lines.as_bytes()).expect("in memory");
        let split = split.finish().expect("in memory");
        let mut output = Vec::new();
        join(&*split, directory.path(), &mut output).map_err(|error| error.to_string())?;
        assert_eq!(length(&*split).expect("a length"), output.len() as u64);
        Ok(String::from_utf8(output).expect("text"))
    }

    #[test]
    fn dockers_lines_are_read() {
        let lines = r#"{"type":2,"payload":"aGVhZCA=","position":0}
{"type":1,"name":"./","payload":null,"position":1}
{"type":1,"name":"./a","size":7,"payload":"AAAAAAAAAAA=","position":2}
{"type":1,"name_raw":"Li4vYQ==","size":4,"offset":3}
"#;
        assert_eq!(joined(lines).as_deref(), Ok("head contenttent"));
    }

    #[test]
    fn damage_is_reported() {
        for (line, expect) in [
            (r#"{"type":1,"name":"a","size":8}"#, "/a is too short"),
            (r#"{"type":1,"name":".","size":1}"#, "not a regular file"),
            (r#"{"type":1,"name":"b","size":1}"#, "/b: No such file"),
            (r#"{"type":3}"#, "unknown type 3"),
            (r#"{"type":2,"pay"#, "EOF"),
        ] {
            let error = joined(line).expect_err(line);
            assert!(error.contains(expect), "{error}");
        }
    }
}

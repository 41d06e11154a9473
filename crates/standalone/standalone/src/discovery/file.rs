//! Discovery from a file with one engine per line.

use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use thiserror::Error;

use super::pattern::engines;
use super::{HostPort, HostPortError};

/// Timeout for reading the file, in case the file system hangs.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The file can't be used.
#[derive(Debug, Error)]
pub(crate) enum FileError {
    #[error("failed to read '{path}': {error}")]
    Read {
        /// The file name.
        path: String,
        /// The I/O error.
        error: std::io::Error,
    },
    #[error(transparent)]
    HostPort(#[from] HostPortError),
}

/// Reads the engines from a file.
///
/// # Errors
/// [`FileError`] if the file can't be read or a line is not an address.
pub(crate) fn read_file(path: &Path) -> Result<Vec<HostPort>, FileError> {
    let text = read_regular(path)
        .map_err(|error| FileError::Read { path: path.display().to_string(), error })?;
    Ok(read(&text)?)
}

/// Like [`read_file`], but on a separate thread, because a file system may block its reader forever.
pub(crate) async fn read_file_aside(path: &Path) -> Result<Vec<HostPort>, FileError> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the file system does not answer");
    let aside = path.to_owned();
    let reading = tokio::task::spawn_blocking(move || read_file(&aside));
    let failed = |error| FileError::Read { path: path.display().to_string(), error };
    let read = tokio::time::timeout(READ_TIMEOUT, reading).await.map_err(late).map_err(failed)?;
    read.map_err(io::Error::other).map_err(failed)?
}

/// Reads a regular file only: reading a pipe can block, and a device may have no end.
fn read_regular(path: &Path) -> io::Result<String> {
    let about = std::fs::metadata(path)?;
    if !about.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if read as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than 64 MiB"));
    }
    swarm_base::text(bytes)
}

/// Parses the content of a file: one address or pattern per line; `#` starts a comment.
///
/// # Errors
/// The error of the first line that is not an address.
pub(crate) fn read(text: &str) -> Result<Vec<HostPort>, HostPortError> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    engines(lines.filter(|line| !line.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_engines() {
        for (text, expect) in [
            ("", Ok("")),
            ("\n# all\n a:1 \n\nb[1:2]:1 # two\n#c:1", Ok("a:1 b1:1 b2:1")),
            ("a:1\nb", Err("address b: missing port in address")),
        ] {
            let said = read(text)
                .map(|all| all.iter().map(HostPort::to_string).collect::<Vec<_>>().join(" "))
                .map_err(|error| error.to_string());
            assert_eq!(said, expect.map(str::to_owned).map_err(str::to_owned), "{text}");
        }
    }
}

//! `swarm shim compress FILE`: replaces a rotated log file with `FILE.gz`. It is a process of its own, so that the monitor
//! stays small and keeps reading.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;

/// Runs the applet. After an error, such as a full disk, the file stays as it is.
pub(super) fn run(path: &str) -> i32 {
    // Rotation renames the files, so a name with a number would pile up after crashes.
    let unfinished = Path::new(path).with_extension("partial");
    if compress(path, &unfinished).is_err() {
        let _ = fs::remove_file(&unfinished);
        return 1;
    }
    0
}

/// Compresses `path` by way of the file `unfinished`. The original is removed last, so a crash loses no lines.
fn compress(path: &str, unfinished: &Path) -> io::Result<()> {
    let target =
        File::options().write(true).create(true).truncate(true).mode(0o640).open(unfinished)?;
    let mut encoder = GzEncoder::new(target, Compression::fast());
    io::copy(&mut File::open(path)?, &mut encoder)?;
    encoder.finish()?.sync_data()?;

    fs::rename(unfinished, format!("{path}.gz"))?;
    fs::remove_file(path)
}

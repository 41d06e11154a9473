//! How long plain tools take to store the same bytes as a layer: to copy the files, hash them and flush them.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::images::{ROUNDS, setting, time_command};
use crate::rounding;
use crate::side::Side;
use crate::table::median_of;

/// The floor for a layer with the files of this directory, as a note for our side.
pub(super) fn of_directory(side: &Side, directory: &Path) -> Result<Option<String>> {
    note(side, r#"cp -a "$0" "$1" && tar -c -C "$1" . | openssl sha256"#, directory)
}

/// Like [`of_directory`], with one more copy: the daemon first receives a context, and keeps it for the next build.
pub(super) fn of_new_context(side: &Side, directory: &Path) -> Result<Option<String>> {
    let script = r#"cp -a "$0" "$1/context" && cp -a "$1/context" "$1/layer" &&
        tar -c -C "$1/layer" . | openssl sha256"#;
    note(side, script, directory)
}

/// The floor for the layers in this archive, as a note for our side.
pub(super) fn of_archive(side: &Side, archive: &Path) -> Result<Option<String>> {
    note(side, r#"tar -x -f "$0" -C "$1" && openssl sha256 "$0""#, archive)
}

/// The script copies `$0` into the directory `$1`. It hashes with `openssl`, since `sha256sum` may not use the
/// processor's instructions for that.
fn note(side: &Side, script: &str, source: &Path) -> Result<Option<String>> {
    if side.is_stock() {
        return Ok(None);
    }
    let script = format!(r#"set -o pipefail; {script} && sync -f "$1""#);
    let target = side.engine(0).host().directory().join("floor");
    let mut milliseconds = Vec::new();
    for _ in 0..setting("BENCH_IMAGE_ROUNDS", ROUNDS)? {
        fs::create_dir(&target)?;
        let mut command = Command::new("bash");
        milliseconds.push(time_command(command.args(["-c", &script]).arg(source).arg(&target))?);
        fs::remove_dir_all(&target)?;
    }
    Ok(Some(format!("floor {} s", rounding::number(median_of(&milliseconds) / 1000.0))))
}

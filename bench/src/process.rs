//! Reads the memory and the processor time of processes from `/proc`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

/// The kernel's unit for processor time (USER_HZ), which is the same on all current machines with Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// A process.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Process(pub(crate) u64);

impl Process {
    /// Reads the process ID from a file.
    pub(crate) fn of_file(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
        Ok(Self(text.trim().parse()?))
    }

    /// Returns the running child processes.
    pub(crate) fn children(self) -> Result<Vec<Self>> {
        let processes = fs::read_dir("/proc")?.flatten().filter_map(|entry| {
            let process = Self(entry.file_name().to_str()?.parse().ok()?);
            (process.parent().ok()?.0 == self.0).then_some(process)
        });
        Ok(processes.collect())
    }

    /// Returns the process's name.
    pub(crate) fn name(self) -> String {
        let name = fs::read_to_string(format!("/proc/{}/comm", self.0)).unwrap_or_default();
        name.trim_end().to_owned()
    }

    /// Returns the parent process.
    pub(crate) fn parent(self) -> Result<Self> {
        self.field("status", "PPid:").map(Self)
    }

    /// Returns the resident memory.
    pub(crate) fn resident_mb(self) -> Result<f64> {
        Ok(megabytes(self.field("status", "VmRSS:")?))
    }

    /// Returns the resident memory that no file backs: the heap, the stacks and relocated data.
    pub(crate) fn anonymous_mb(self) -> Result<f64> {
        Ok(megabytes(self.field("status", "RssAnon:")?))
    }

    /// Returns the most resident memory that the process has had.
    pub(crate) fn peak_mb(self) -> Result<f64> {
        Ok(megabytes(self.field("status", "VmHWM:")?))
    }

    /// Makes the present resident memory the peak.
    pub(crate) fn reset_peak(self) -> Result<()> {
        let path = format!("/proc/{}/clear_refs", self.0);
        fs::write(&path, "5").with_context(|| format!("write {path}"))
    }

    /// Returns the resident memory that is not shared with other processes.
    pub(crate) fn private_mb(self) -> Result<f64> {
        let field = |name| self.field("smaps_rollup", name);
        Ok(megabytes(field("Private_Clean:")? + field("Private_Dirty:")?))
    }

    /// Returns the processor time used so far, in seconds.
    pub(crate) fn processor_seconds(self) -> Result<f64> {
        let path = format!("/proc/{}/stat", self.0);
        let stat = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
        // The name in parentheses may contain any character. User and system time are the 14th and 15th field.
        let (_, rest) = stat.rsplit_once(") ").context("no name in stat")?;
        let fields: Vec<&str> = rest.split(' ').collect();
        let ticks = |at: usize| -> Result<f64> {
            Ok(fields.get(at).context("stat is too short")?.parse::<f64>()?)
        };
        Ok((ticks(11)? + ticks(12)?) / TICKS_PER_SECOND)
    }

    fn field(self, file: &str, name: &str) -> Result<u64> {
        let path = format!("/proc/{}/{file}", self.0);
        let text = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        let word = line.and_then(|line| line.split_whitespace().next());
        Ok(word.with_context(|| format!("no {name} in {path}"))?.parse()?)
    }
}

#[expect(clippy::cast_precision_loss, reason = "sizes of processes are far below 2^52 kB")]
fn megabytes(kilobytes: u64) -> f64 {
    kilobytes as f64 / 1024.0
}

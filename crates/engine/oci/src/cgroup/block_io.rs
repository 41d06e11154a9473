//! Sets the limits for block devices in a cgroup of version 2, as runc does.
//!
//! libcontainer fails on a machine that has not loaded the I/O scheduler BFQ, overflows when it converts a weight, and
//! can't lift a rate.

use std::path::{Path, PathBuf};
use std::{fs, io};

use oci_spec::runtime::{LinuxBlockIo, LinuxResources};
use serde::{Deserialize, Serialize};

use super::CgroupLayout;

const BFQ_WEIGHT: &str = "io.bfq.weight";

/// The limits for one cgroup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BlockIoLimits {
    directory: PathBuf,
    limits: LinuxBlockIo,
}

impl CgroupLayout {
    /// Takes the limits for block devices out of `resources`, unless libcontainer can set them.
    pub fn take_block_io(
        &self,
        cgroup: &Path,
        resources: &mut LinuxResources,
    ) -> Option<BlockIoLimits> {
        let directory = self.directory("io", cgroup).filter(|_| self.is_unified())?;
        Some(BlockIoLimits { directory, limits: resources.block_io_mut().take()? })
    }
}

impl BlockIoLimits {
    /// Writes the limits. The cgroup must exist.
    pub fn apply(&self) -> io::Result<()> {
        let has_bfq = self.directory.join(BFQ_WEIGHT).exists();
        for (file, line) in lines(&self.limits, has_bfq) {
            fs::write(self.directory.join(file), &line).map_err(|error| {
                io::Error::new(error.kind(), format!("writing {line:?} to {file}: {error}"))
            })?;
        }
        Ok(())
    }
}

/// The files and what to write to them, one line at a time.
fn lines(limits: &LinuxBlockIo, has_bfq: bool) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    if let Some(weight) = limits.weight().map(u32::from) {
        if has_bfq {
            lines.push((BFQ_WEIGHT, weight.to_string()));
        } else {
            // Docker's weights are from 10 to 1,000, and this file's from 1 to 10,000.
            lines.push(("io.weight", (1 + weight.saturating_sub(10) * 9999 / 990).to_string()));
        }
    }
    // Only BFQ has weights for single devices.
    for device in limits.weight_device().iter().flatten().filter(|_| has_bfq) {
        if let Some(weight) = device.weight().filter(|weight| *weight > 0) {
            lines.push((BFQ_WEIGHT, format!("{}:{} {weight}", device.major(), device.minor())));
        }
    }
    for (key, devices) in [
        ("rbps", limits.throttle_read_bps_device()),
        ("wbps", limits.throttle_write_bps_device()),
        ("riops", limits.throttle_read_iops_device()),
        ("wiops", limits.throttle_write_iops_device()),
    ] {
        for device in devices.iter().flatten() {
            let rate = match device.rate() {
                0 => "max".to_owned(),
                rate => rate.to_string(),
            };
            lines.push(("io.max", format!("{}:{} {key}={rate}", device.major(), device.minor())));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn writes_what_runc_writes() {
        let limits = json!({
            "weight": 300,
            "weightDevice": [{ "major": 8, "minor": 0, "weight": 200 }],
            "throttleReadBpsDevice": [{ "major": 8, "minor": 0, "rate": 1024 }],
            "throttleWriteIOPSDevice": [{ "major": 8, "minor": 16, "rate": 0 }],
        });
        let limits = serde_json::from_value(limits).expect("limits");
        let written = |has_bfq| -> Vec<String> {
            let lines = lines(&limits, has_bfq).into_iter();
            lines.map(|(file, line)| format!("{file} {line}")).collect()
        };
        let rates = ["io.max 8:0 rbps=1024", "io.max 8:16 wiops=max"];
        assert_eq!(written(false), [&["io.weight 2930"][..], &rates].concat());
        assert_eq!(
            written(true),
            [&["io.bfq.weight 300", "io.bfq.weight 8:0 200"][..], &rates].concat()
        );
    }
}

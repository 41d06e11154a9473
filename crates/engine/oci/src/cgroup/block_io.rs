//! Translates the limits for block devices into the files of a cgroup, as runc does.
//!
//! Which files for weights exist depends on the machine's I/O schedulers.

use oci_spec::runtime::LinuxBlockIo;

use super::limits::Lines;

const BFQ_WEIGHT: &str = "io.bfq.weight";

pub(super) fn lines_v1(limits: &LinuxBlockIo, exists: impl Fn(&str) -> bool) -> Lines {
    let mut lines = Vec::new();
    if let Some(weight) = limits.weight() {
        let file = if exists("blkio.weight") { "blkio.weight" } else { "blkio.bfq.weight" };
        lines.push((file, weight.to_string()));
    }
    for (file, devices) in [
        ("blkio.throttle.read_bps_device", limits.throttle_read_bps_device()),
        ("blkio.throttle.write_bps_device", limits.throttle_write_bps_device()),
        ("blkio.throttle.read_iops_device", limits.throttle_read_iops_device()),
        ("blkio.throttle.write_iops_device", limits.throttle_write_iops_device()),
    ] {
        for device in devices.iter().flatten() {
            lines.push((file, format!("{}:{} {}", device.major(), device.minor(), device.rate())));
        }
    }
    lines
}

pub(super) fn lines_v2(limits: &LinuxBlockIo, exists: impl Fn(&str) -> bool) -> Lines {
    let has_bfq = exists(BFQ_WEIGHT);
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
            let lines = lines_v2(&limits, |_| has_bfq).into_iter();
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

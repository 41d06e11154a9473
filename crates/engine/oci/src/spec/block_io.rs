//! The limits for block devices: `--blkio-weight`, `--device-read-bps` and the like.

use std::os::unix::fs::MetadataExt;

use bollard_stubs::models::{HostConfig, ThrottleDevice};
use nix::sys::stat::{major, minor};
use oci_spec::runtime::{
    LinuxBlockIo, LinuxThrottleDevice, LinuxThrottleDeviceBuilder, LinuxWeightDeviceBuilder,
};
use swarm_base::error::{Result, io as io_error};

use super::built::built;

/// The limits of `host`; `None` if it has none. Devices that only `former` limits get the rate 0, which lifts the limit.
pub(super) fn limits(former: &HostConfig, host: &HostConfig) -> Result<Option<LinuxBlockIo>> {
    let mut weights = Vec::new();
    for device in host.blkio_weight_device.iter().flatten() {
        let (major, minor) = numbers(device.path.as_deref())?;
        let weight = device.weight.and_then(|weight| u16::try_from(weight).ok()).unwrap_or(0);
        weights.push(built(
            LinuxWeightDeviceBuilder::default().major(major).minor(minor).weight(weight).build(),
        )?);
    }

    let rates = |of: fn(&HostConfig) -> &Option<Vec<ThrottleDevice>>| {
        throttles(
            of(former).as_deref().unwrap_or_default(),
            of(host).as_deref().unwrap_or_default(),
        )
    };
    let mut limits = LinuxBlockIo::default();
    limits
        .set_weight(host.blkio_weight.filter(|weight| *weight != 0))
        .set_weight_device(Some(weights).filter(|all| !all.is_empty()))
        .set_throttle_read_bps_device(rates(|host| &host.blkio_device_read_bps)?)
        .set_throttle_write_bps_device(rates(|host| &host.blkio_device_write_bps)?)
        .set_throttle_read_iops_device(rates(|host| &host.blkio_device_read_iops)?)
        .set_throttle_write_iops_device(rates(|host| &host.blkio_device_write_iops)?);
    Ok(Some(limits).filter(|limits| *limits != LinuxBlockIo::default()))
}

/// The limits for one kind of rate: 0 for the devices that only `former` has, then those of `own`.
fn throttles(
    former: &[ThrottleDevice],
    own: &[ThrottleDevice],
) -> Result<Option<Vec<LinuxThrottleDevice>>> {
    let mut rates = Vec::new();
    for device in former {
        if own.iter().all(|other| other.path != device.path) {
            rates.push(rate(device, 0)?);
        }
    }
    for device in own {
        rates.push(rate(device, device.rate.unwrap_or(0))?);
    }
    Ok(Some(rates).filter(|rates| !rates.is_empty()))
}

fn rate(device: &ThrottleDevice, rate: i64) -> Result<LinuxThrottleDevice> {
    let (major, minor) = numbers(device.path.as_deref())?;
    let rate = rate.max(0).cast_unsigned();
    built(LinuxThrottleDeviceBuilder::default().major(major).minor(minor).rate(rate).build())
}

fn numbers(path: Option<&str>) -> Result<(i64, i64)> {
    let path = path.unwrap_or_default();
    let device = std::fs::metadata(path).map_err(io_error(format!("stat {path}")))?.rdev();
    Ok((major(device).cast_signed(), minor(device).cast_signed()))
}

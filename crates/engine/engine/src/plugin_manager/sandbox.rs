//! Translates a plugin's config and settings into a container's, and manages its propagated mount.
//!
//! As in Docker, a plugin has the default capabilities and those that it lists, and no seccomp or AppArmor profile.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use bollard_stubs::models::{
    ContainerConfig, DeviceMapping, HostConfig, HostConfigLogConfig, MountPoint,
};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarm_base::error::{Error, Result, io};

use crate::plugin::config::Mount;
use crate::plugin::managed::LOGGING;
use crate::plugin::store::{Managed, Record};
use crate::propagation;
use crate::propagation::mounts_below;

/// Where a plugin creates its socket.
const SOCKETS: &str = "/run/docker/plugins";
/// Many plugins keep their state here, since the directory exists wherever dockerd runs.
const DOCKERS_DIRECTORY: &str = "/var/lib/docker/plugins";

/// Prepares the plugin's mounts. Returns the settings of its container.
pub(super) fn prepare(
    plugin: &Managed,
    record: &Record,
) -> Result<(ContainerConfig, HostConfig, Vec<MountPoint>)> {
    let Record { config, settings, .. } = record;
    let mut mounts = vec![
        bind(&plugin.exec_directory.join("run"), SOCKETS),
        bind(&plugin.exec_directory.join("logging"), LOGGING),
    ];
    if !config.propagated_mount.is_empty() {
        let directory = plugin.propagated_mount();
        share(&directory)?;
        let propagation = Some("rshared".to_owned());
        mounts.push(MountPoint { propagation, ..bind(&directory, &config.propagated_mount) });
    }
    let mut tmpfs = HashMap::new();
    for mount in &settings.mounts {
        if mount.kind == "tmpfs" {
            let options = mount.options.as_deref().unwrap_or_default().join(",");
            tmpfs.insert(mount.destination.clone(), options);
            let point = bind(Path::new(""), &mount.destination);
            mounts.push(MountPoint { typ: Some(mount.kind.clone()), ..point });
        } else if mount.source.as_deref() != Some("") {
            // An empty source marks a mount as optional, until the user sets one.
            mounts.push(own_bind(plugin, mount)?);
        }
    }
    for file in ["/etc/hosts", "/etc/resolv.conf"] {
        let is_taken = mounts.iter().any(|mount| mount.destination.as_deref() == Some(file));
        if !config.network.kind.is_empty() && !is_taken && Path::new(file).exists() {
            mounts.push(MountPoint { rw: Some(false), ..bind(Path::new(file), file) });
        }
    }
    let container = ContainerConfig {
        entrypoint: config.entrypoint.clone(),
        cmd: Some(settings.args.clone()),
        env: Some(settings.env.clone()),
        working_dir: Some(config.work_dir.clone()),
        ..ContainerConfig::default()
    };
    if container.entrypoint.as_deref().unwrap_or_default().is_empty() && settings.args.is_empty() {
        return Err(Error::invalid("the plugin's config names no entrypoint"));
    }
    Ok((container, HostConfig { tmpfs: Some(tmpfs), ..host_config(record) }, mounts))
}

/// Unmounts everything in the plugin's directory. Removing the directory would otherwise delete what is on those
/// mounts.
pub(super) fn release(plugin: &Managed) -> Result<()> {
    for point in mounts_below(&plugin.directory)?.iter().rev() {
        // One unmount may propagate to another mount of the list.
        let _ = umount2(point, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
    }
    match mounts_below(&plugin.directory)?.first() {
        None => Ok(()),
        Some(point) => {
            Err(Error::system(format!("error unmounting plugin data: {}", point.display())))
        }
    }
}

fn host_config(Record { config, settings, .. }: &Record) -> HostConfig {
    let of_host = |is_shared: bool| is_shared.then(|| "host".to_owned());
    let devices = settings.devices.iter().map(|device| DeviceMapping {
        path_on_host: device.path.clone(),
        ..DeviceMapping::default()
    });
    let rotation = [("max-size", "5m"), ("max-file", "2")];
    HostConfig {
        network_mode: of_host(config.network.kind == "host").or(Some("none".to_owned())),
        pid_mode: of_host(config.pid_host),
        ipc_mode: of_host(config.ipc_host),
        cap_add: config.linux.capabilities.clone(),
        devices: Some(devices.collect()),
        device_cgroup_rules: config.linux.allow_all_devices.then(|| vec!["a *:* rwm".to_owned()]),
        security_opt: Some(["seccomp=unconfined", "apparmor=unconfined"].map(String::from).into()),
        log_config: Some(HostConfigLogConfig {
            typ: Some("json-file".to_owned()),
            config: Some(rotation.map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
        }),
        ..HostConfig::default()
    }
}

/// A bind of the plugin's config.
fn own_bind(plugin: &Managed, mount: &Mount) -> Result<MountPoint> {
    let source = mount.source.as_deref();
    let mut source = PathBuf::from(source.ok_or(Error::invalid("mount source is not specified"))?);
    if source == Path::new(DOCKERS_DIRECTORY) && !source.exists() {
        source = plugin.directory.with_file_name("");
    }
    let options = mount.options.as_deref().unwrap_or_default();
    // Docker does not check that a plugin's bind can propagate; the option then has no effect.
    let propagation = options.iter().rfind(|option| {
        ["shared", "rshared", "slave", "rslave"].contains(&option.as_str())
            && propagation::check(&source, option).is_ok()
    });
    Ok(MountPoint {
        rw: Some(!options.iter().any(|option| option == "ro")),
        propagation: propagation.cloned(),
        ..bind(&source, &mount.destination)
    })
}

fn bind(source: &Path, destination: &str) -> MountPoint {
    MountPoint {
        typ: Some("bind".to_owned()),
        source: Some(source.display().to_string()),
        destination: Some(Path::new("/").join(destination).display().to_string()),
        ..MountPoint::default()
    }
}

/// Makes a directory a shared mount. It stays when the plugin ends, and with it the volumes that containers use.
fn share(directory: &Path) -> Result<()> {
    let failed = || io("error setting up propagated mount dir");
    fs::create_dir_all(directory).map_err(failed())?;
    let real = fs::canonicalize(directory).map_err(failed())?;
    let change = |source: Option<&Path>, flags| {
        mount(source, directory, None::<&str>, flags, None::<&str>).map_err(|e| failed()(e.into()))
    };
    if !mounts_below(directory)?.contains(&real) {
        change(Some(directory), MsFlags::MS_BIND)?;
    }
    change(None, MsFlags::MS_SHARED | MsFlags::MS_REC)
}

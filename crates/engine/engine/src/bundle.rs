//! Writes the bundle of a container that starts: the OCI specification, and the shim's configuration.

mod labelling;
mod root_devices;
mod runtime;

use std::fs;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use bollard_stubs::models::HostConfig;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_files::record_file;
use swarm_files::root::Root;
use swarm_oci::cdi::Edits;
use swarm_oci::spec::devices::ResolvedDevice;
use swarm_oci::spec::mounts::ResolvedMount;
use swarm_oci::spec::user::ProcessUser;
use swarm_oci::spec::{NetworkNamespace, SpecInput, capabilities, devices, user};
use swarm_oci::{apparmor, cdi, seccomp, spec};
use swarm_shim::{CONFIG_FILE, SECCOMP_FILE, ShimConfig};

use self::runtime::{Blueprint, Runtime};
use crate::base_layer;
use crate::container::logs::{log_attributes, log_config};
use crate::container::settings::security::Security;
use crate::container::settings::{security, unsupported_limits};
use crate::container::stopping::stop_settings;
use crate::container::{Container, Containers, Record};
use crate::machine::Machine;
use crate::mounts::Mounts;
use crate::namespaces::Namespaces;
use crate::plugin::Plugins;

/// An exit record is smaller than this.
const EXIT_RECORD_BYTES: usize = 256;

/// The clients for which a container's output waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attachers {
    /// This many, which may leave at any time.
    Count(usize),
    /// One, without which the container is killed.
    Owner,
}

/// Writes bundles.
#[derive(Clone)]
pub(crate) struct Bundles {
    machine: Arc<Machine>,
    containers: Containers,
    mounts: Mounts,
    namespaces: Namespaces,
    plugins: Arc<Plugins>,
}

impl Bundles {
    pub(crate) fn new(
        machine: Arc<Machine>,
        containers: Containers,
        mounts: Mounts,
        namespaces: Namespaces,
        plugins: Arc<Plugins>,
    ) -> Self {
        Self { machine, containers, mounts, namespaces, plugins }
    }

    /// Replaces the container's bundle. `rootfs` must be mounted, and `network` must exist.
    ///
    /// May block for long: it compiles the AppArmor profile, relabels volumes, and looks at the sources of binds.
    pub(crate) fn write(
        &self,
        container: &Container,
        record: &Record,
        rootfs: &Path,
        network: NetworkNamespace,
        attachers: Attachers,
    ) -> Result<()> {
        let root = Root::open(rootfs).map_err(unreadable_root)?;
        base_layer::clear_mount_points(rootfs).map_err(unreadable_root)?;
        self.mounts.check_memory_files(record, &root)?;
        // The container may have been created during a boot with more controllers.
        let mut host = record.host.clone();
        unsupported_limits::discard(&mut host, &self.machine.limit_support)?;
        let host = &host;

        let namespaces = self.namespaces.share(record)?;
        let requests = host.device_requests.as_deref().unwrap_or_default();
        let edits = cdi::resolve(&self.machine.config.cdi_spec_dirs, requests)?;
        let mut config = record.config.clone();
        config.env.get_or_insert_default().extend_from_slice(&edits.env);
        let user = process_user(record, &root, &edits)?;

        let security = Security::of(host)?;
        let kept = capabilities::effective(
            spec::is_privileged(host),
            host.cap_add.as_deref().unwrap_or_default(),
            host.cap_drop.as_deref().unwrap_or_default(),
        )?;
        let apparmor = security::apparmor_profile(host);
        apparmor.as_deref().map(apparmor::ensure_loaded).transpose()?;
        let runtime = Runtime::choose(&self.machine.current_config(), host)?;
        let profile = security.profile(spec::is_privileged(host), kept)?;

        let implied = namespaces.mount().into_iter().chain(edits.mounts()).collect();
        let (mounts, working_dir) =
            self.mounts.resolve(container, record, rootfs, &root, implied)?;
        create_working_dir(&root, &working_dir, &mounts)?;
        let input = SpecInput {
            config: &config,
            host,
            args: record.args(),
            rootfs,
            cgroup: container.cgroup.clone(),
            cgroup_views: &[],
            limit_support: self.machine.limit_support,
            network,
            maps_all_groups: spec::sysctls::maps_all_groups(),
            mounts: &mounts,
            shared_root: false,
            devices: &all_devices(host, &edits)?,
            user,
            capabilities: Some(kept),
            seccomp: profile,
            no_new_privileges: security.no_new_privileges,
            writable_cgroups: security.writable_cgroups,
            apparmor,
        };
        let blueprint = Blueprint {
            input,
            namespaces: &namespaces,
            edits: &edits,
            labels: record.selinux.as_ref(),
            working_dir: &working_dir,
        };
        let (specification, steps) = runtime.specify(blueprint, &self.machine.cgroups, &root)?;

        self.machine.cgroups.grant_realtime(
            &container.cgroup,
            host,
            self.machine.config.realtime,
        )?;
        if let Some(labels) = &record.selinux {
            self.relabel_mounts(container, record, labels)?;
        }
        let shim = ShimConfig {
            runtime: runtime.executable(),
            capabilities: kept.0,
            working_dir: Some(working_dir),
            loopback: steps.loopback,
            ..self.prepare_shim(container, record, attachers)?
        };
        write_json(&container.bundle.join("config.json"), &specification)?;
        write_json(&container.bundle.join(CONFIG_FILE), &shim)?;
        if let Some(profile) = steps.seccomp {
            let path = container.bundle.join(SECCOMP_FILE);
            fs::write(&path, seccomp::compile(&profile)?).map_err(io_error(path.display()))?;
        }
        Ok(())
    }

    /// Creates the files that a shim needs. Returns its configuration, but for what concerns the container's creation.
    fn prepare_shim(
        &self,
        container: &Container,
        record: &Record,
        attachers: Attachers,
    ) -> Result<ShimConfig> {
        let rotation = log_config::rotation(record.host.log_config.as_ref())?;
        let log_path = rotation.is_some().then(|| container.log_path());
        let rotation = rotation.unwrap_or_default();
        if let Some(path) = &log_path {
            // Clients may ask for the log before the shim has opened it. If this fails, the shim tries again.
            let _ = fs::File::options().append(true).create(true).mode(0o640).open(path);
        }
        let lost_log_lines = container.saved_exit().map_or(0, |exit| exit.lost_log_lines);
        let exit_path = container.exit_path();
        let _ = fs::remove_dir_all(&container.bundle);
        let _ = fs::remove_file(&exit_path);
        // With reserved space, the shim can record the container's exit even on a full disk.
        record_file::reserve(&exit_path, EXIT_RECORD_BYTES)
            .map_err(io_error(exit_path.display()))?;
        fs::create_dir_all(&container.bundle).map_err(io_error(container.bundle.display()))?;

        let cgroups = &self.machine.cgroups;
        Ok(ShimConfig {
            version: 1,
            id: container.id.to_string(),
            log_path,
            log_size_bytes_max: rotation.size_bytes_max,
            log_files_max: rotation.files_max,
            log_compress: rotation.compress,
            lost_log_lines,
            log_attributes: log_attributes::written(record),
            log_forwarding: log_config::forwarding(record, &self.plugins)?,
            exit_path,
            oom_path: cgroups.oom_counter(&container.cgroup),
            cgroup_layout: Some(cgroups.clone()),
            shim_cgroups: cgroups.tracking(&self.machine.config.cgroup("shims")),
            init: record.host.init.unwrap_or(false),
            tty: record.config.tty.unwrap_or(false),
            open_stdin: record.config.open_stdin.unwrap_or(false),
            stdin_once: record.config.stdin_once.unwrap_or(false),
            attachers: match attachers {
                Attachers::Count(count) => u32::try_from(count).unwrap_or(u32::MAX),
                Attachers::Owner => 1,
            },
            ends_with_attachers: attachers == Attachers::Owner,
            mount_label: record.selinux.as_ref().map(|labels| labels.mount.clone()),
            stop: Some(stop_settings(record, &self.machine.current_config())),
            ..ShimConfig::default()
        })
    }
}

/// Looks up the container's user in its own files, and adds the groups that its CDI devices need.
fn process_user(record: &Record, root: &Root, edits: &Edits) -> Result<ProcessUser> {
    let mut user = user::resolve(
        record.config.user.as_deref().unwrap_or_default(),
        record.host.group_add.as_deref().unwrap_or_default(),
        &root.read_text(Path::new("/etc/passwd")).map_err(unreadable_root)?,
        &root.read_text(Path::new("/etc/group")).map_err(unreadable_root)?,
    )?;
    for group in &edits.groups {
        if !user.additional_gids.contains(group) {
            user.additional_gids.push(*group);
        }
    }
    Ok(user)
}

/// The devices of `--device` and those of CDI. If both name the same path, the one of CDI wins.
fn all_devices(host: &HostConfig, edits: &Edits) -> Result<Vec<ResolvedDevice>> {
    let mut devices = devices::resolve(host)?;
    devices.retain(|own| edits.devices.iter().all(|other| other.destination != own.destination));
    devices.extend_from_slice(&edits.devices);
    Ok(devices)
}

/// Creates the working directory from outside, since the container may not be able to write to its root.
fn create_working_dir(root: &Root, working_dir: &Path, mounts: &[ResolvedMount]) -> Result<()> {
    root.create_dir_all(working_dir).map_err(io_error(working_dir.display()))?;
    let is_covered = mounts.iter().any(|mount| working_dir.starts_with(&mount.destination));
    if !is_covered && root.is_file(working_dir) {
        let message = format!("Cannot mkdir: {} is not a directory", working_dir.display());
        return Err(Error::invalid(message));
    }
    Ok(())
}

fn unreadable_root(cause: std::io::Error) -> Error {
    io_error("reading the container's root")(cause)
}

pub(crate) fn write_json(path: &Path, value: &impl serde::Serialize) -> Result<()> {
    let text = serde_json::to_vec(value)
        .map_err(|e| Error::system(format!("{}: {e}", path.display())).with_source(e))?;
    fs::write(path, text).map_err(io_error(path.display()))
}

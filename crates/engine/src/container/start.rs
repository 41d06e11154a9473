//! `docker start`: prepares mounts, network and specification, then launches a shim that creates and starts the
//! container.
//!
//! If a step fails, the earlier steps are undone, and the reason stays in the container's state.

use std::fs;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard_stubs::models::HostConfig;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_files::record_file;
use swarm_files::root::Root;
use swarm_oci::spec::mounts::ResolvedMount;
use swarm_oci::spec::{NetworkNamespace, SpecInput, capabilities, devices, user};
use swarm_oci::{apparmor, cdi, seccomp, spec};
use swarm_shim::{CONFIG_FILE, LaunchReply, SECCOMP_FILE, ShimConfig, home};
use swarm_syntax::timestamp;

use super::health::{Health, HealthCheck};
use super::memory_files::MemoryFile;
use super::sandbox::Sandbox;
use super::security::Security;
use super::shim_client::{ShimClient, launch};
use super::{Container, Record, Status, log_attributes, log_config, unsupported_limits};
use crate::base_layer;
use crate::engine::Engine;

/// An exit record is smaller than this.
const EXIT_RECORD_BYTES: usize = 256;

/// The clients for which a container's output waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Attachers {
    /// This many, which may leave at any time.
    Count(usize),
    /// One, without which the container is killed.
    Owner,
}

impl Engine {
    /// Starts a container. Returns [`ErrorClass::NotModified`] if it runs already.
    pub async fn start(&self, reference: &str) -> Result<()> {
        self.start_with(reference, &[]).await
    }

    /// Like [`start`](Self::start), with a file for each [declared](Self::declare_memory_files) target.
    pub async fn start_with(&self, reference: &str, files: &[MemoryFile]) -> Result<()> {
        let container = self.container(reference)?;
        if container.read(|record| record.state.status) == Status::Restarting {
            self.cancel_restart(&container);
        }
        let _operation = container.operation.lock().await;
        check_not_removed(&container)?;
        if container.is_paused() {
            return Err(Error::conflict("cannot start a paused container, try unpause instead"));
        }
        // A new container has nothing to reset, which saves a write.
        if container
            .read(|record| record.manually_stopped || record.state.status != Status::Created)
        {
            container.update(false, |record| {
                record.manually_stopped = false;
                record.restart_count = 0;
            })?;
        }
        self.write_memory_files(&container, files)?;
        self.start_locked(&container).await
    }

    /// Starts a container. The caller holds its operation lock.
    pub(crate) async fn start_locked(&self, container: &Arc<Container>) -> Result<()> {
        if container.read(Record::is_running) {
            let message = format!("container {} is already running", container.id);
            return Err(Error::new(ErrorClass::NotModified, message));
        }
        check_not_removed(container)?;
        if self.is_shutting_down() {
            self.remove_if_temporary(container).await?;
            return Err(Error::new(ErrorClass::Unavailable, "the machine is shutting down"));
        }
        match self.launch_container(container).await {
            Ok(()) => {
                self.update_linking(container);
                self.announce_start(container);
                Ok(())
            }
            Err((error, exit_code)) => {
                container.set_shim(None);
                self.tear_down(container).await;
                container.update_or_retry(true, |record| {
                    record.state.status =
                        if record.state.started_at == 0 { Status::Created } else { Status::Exited };
                    record.state.exit_code = exit_code;
                    record.state.error = error.to_string();
                });
                self.remove_if_temporary(container).await?;
                Err(error)
            }
        }
    }

    /// After a start has failed, `docker run --rm` waits for the container's removal.
    async fn remove_if_temporary(&self, container: &Arc<Container>) -> Result<()> {
        if container.read(|record| record.host.auto_remove == Some(true)) {
            self.remove_stopped(container, true).await?;
        }
        Ok(())
    }

    async fn launch_container(
        &self,
        container: &Arc<Container>,
    ) -> std::result::Result<(), (Error, i32)> {
        let system = |error| (error, 128);
        let attachers = container.take_attachers();
        let sandbox = self.prepare(container, attachers.len()).await.map_err(system)?;
        let reply = launch(&self.inner.config, &self.inner.executable, "run", &container.bundle)
            .await
            .map_err(system)?;
        self.unpin_subpaths(&container.id);
        let pid = match reply {
            LaunchReply { pid: Some(pid), .. } => pid,
            LaunchReply { error, exit_code, .. } => {
                return Err((launch_error(&error.unwrap_or_default(), exit_code), exit_code));
            }
        };
        let connected = ShimClient::connect(&container.bundle).await;
        container.connect_attachers(attachers).await;
        let (client, end) = match connected {
            Ok(connected) => connected,
            // If the container ended before we could connect, it left its exit record. Otherwise the shim is lost.
            Err(_) if container.exit_path().exists() => {
                self.mark_running(container, pid, sandbox).map_err(system)?;
                let (engine, container) = (self.clone(), container.clone());
                tokio::spawn(async move { engine.ended(container, pid, None).await });
                return Ok(());
            }
            Err(error) => return Err(system(io_error("connecting to the shim")(error))),
        };
        container.set_shim(Some(client));
        self.share_api_sockets(container).await;
        self.start_proxy(container, sandbox.gateway.as_deref()).await.map_err(system)?;
        self.mark_running(container, pid, sandbox).map_err(system)?;
        container.connect_attachers(container.take_attachers()).await;
        self.watch(container.clone(), end, pid);
        self.monitor_health(container, pid);
        Ok(())
    }

    fn mark_running(&self, container: &Container, pid: i32, sandbox: Sandbox) -> Result<()> {
        let started = container.update(false, |record| {
            record.state.status = Status::Running;
            record.state.pid = pid;
            record.state.exit_code = 0;
            record.state.error = String::new();
            record.state.oom_killed = false;
            record.state.stopped_by_shutdown = false;
            record.state.has_dead_socket = false;
            record.state.started_at = timestamp::now_nanos();
            record.sandbox = sandbox;
            let before = record.state.health.take();
            record.state.health =
                HealthCheck::of(&record.config).map(|_| Health::starting(before.as_ref()));
        });
        started.map(drop)
    }

    /// Prepares everything up to the bundle. [`Engine::tear_down`] undoes it.
    async fn prepare(&self, container: &Arc<Container>, attachers: usize) -> Result<Sandbox> {
        let mut record = container.record();
        self.inner.config.defaults.fill_at_start(&mut record.host);
        let mut layers = self.inner.images.lower_dirs(&record.image_id)?;
        layers.push(self.inner.config.base_layer());
        let rootfs = container.overlay.mount(&layers)?;
        self.volumes().mount_plugin_volumes(record.id.as_str(), &record.mounts).await?;
        self.start_logging(&record).await?;
        let network = self.attach_networks(container, &mut record).await?;
        self.write_bundle(container, &record, &rootfs, network, Attachers::Count(attachers))?;
        Ok(record.sandbox)
    }

    pub(super) fn write_bundle(
        &self,
        container: &Container,
        record: &Record,
        rootfs: &Path,
        network: NetworkNamespace,
        attachers: Attachers,
    ) -> Result<()> {
        let in_root = |e| io_error("reading the container's root")(e);
        let root = Root::open(rootfs).map_err(in_root)?;
        base_layer::clear_mount_points(rootfs).map_err(in_root)?;
        self.check_memory_files(record, &root)?;
        // The container may have been created during a boot with more controllers.
        let mut host = record.host.clone();
        unsupported_limits::discard(&mut host, &self.limit_support())?;
        let host = &host;
        let shared = self.share_namespaces(record)?;
        let requests = host.device_requests.as_deref().unwrap_or_default();
        let edits = cdi::resolve(&self.inner.config.cdi_spec_dirs, requests)?;
        let mut config = record.config.clone();
        config.env.get_or_insert_default().extend_from_slice(&edits.env);
        let mut identity = user::resolve(
            record.config.user.as_deref().unwrap_or_default(),
            host.group_add.as_deref().unwrap_or_default(),
            &root.read_text(Path::new("/etc/passwd")).map_err(in_root)?,
            &root.read_text(Path::new("/etc/group")).map_err(in_root)?,
        )?;
        for group in &edits.groups {
            if !identity.additional_gids.contains(group) {
                identity.additional_gids.push(*group);
            }
        }
        let security = Security::of(host)?;
        let kept = capabilities::effective(
            spec::is_privileged(host),
            host.cap_add.as_deref().unwrap_or_default(),
            host.cap_drop.as_deref().unwrap_or_default(),
        )?;
        let apparmor = super::security::apparmor_profile(host);
        apparmor.as_deref().map(apparmor::ensure_loaded).transpose()?;
        let runtime = self.runtime(host)?;
        let profile = security.profile(spec::is_privileged(host), kept)?;
        let cgroup = container.cgroup.clone();
        let implied = shared.mount().into_iter().chain(edits.mounts()).collect();
        let (mounts, working_dir) =
            self.resolve_mounts(container, record, rootfs, &root, implied)?;
        // Created here, since the container may not be able to write to its root.
        root.create_dir_all(&working_dir).map_err(io_error(working_dir.display()))?;
        let is_covered = mounts.iter().any(|mount| working_dir.starts_with(&mount.destination));
        if !is_covered && root.is_file(&working_dir) {
            let message = format!("Cannot mkdir: {} is not a directory", working_dir.display());
            return Err(Error::invalid(message));
        }
        let (own_dev, mounts) = match &runtime {
            None => spec::mounts::split_own_dev(mounts),
            Some(_) => (Vec::new(), mounts),
        };
        let mut devices = devices::resolve(host)?;
        devices
            .retain(|own| edits.devices.iter().all(|other| other.destination != own.destination));
        devices.extend_from_slice(&edits.devices);
        // Other runtimes mount cgroups themselves.
        let cgroup_views = match &runtime {
            None => self.inner.cgroups.views(&cgroup),
            Some(_) => Vec::new(),
        };
        let loopback = runtime.is_none() && network == NetworkNamespace::Fresh;
        let mut specification = spec::build(&SpecInput {
            config: &config,
            host,
            args: record.args(),
            rootfs,
            cgroup: cgroup.clone(),
            cgroup_views: &cgroup_views,
            limit_support: self.limit_support(),
            network,
            maps_all_groups: spec::sysctls::maps_all_groups(),
            mounts: &mounts,
            shared_root: runtime.is_some() && mounts.iter().any(ResolvedMount::is_shared),
            devices: &devices,
            user: identity,
            capabilities: runtime.is_some().then_some(kept),
            seccomp: profile.clone().filter(|_| runtime.is_some()),
            no_new_privileges: security.no_new_privileges,
            writable_cgroups: security.writable_cgroups,
            apparmor,
        })?;
        shared.apply(&mut specification);
        edits.apply(&mut specification);
        let mut late_mounts = spec::mounts::user_mounts(&own_dev)?;
        let mut start_hooks = None;
        let mut block_io = None;
        if runtime.is_none() {
            let linux = specification.linux_mut().as_mut();
            if let Some(resources) = linux.and_then(|linux| linux.resources_mut().as_mut()) {
                block_io = self.inner.cgroups.take_block_io(&cgroup, resources);
            }
            let hooks = specification.hooks_mut().as_mut();
            start_hooks = hooks.and_then(|hooks| hooks.start_container_mut().take());
            home::add_stand_in(&mut specification);
            late_mounts.extend(spec::mounts::take_nested(&mut specification));
            super::root_devices::create(&mut specification, &root)?;
        }
        self.inner.cgroups.grant_realtime(&cgroup, host, self.inner.config.realtime)?;
        if let Some(labels) = &record.selinux {
            self.relabel_mounts(container, record, labels)?;
            labels.label_process(&mut specification);
            if runtime.is_none() {
                labels.label_each_mount(&mut specification);
            } else {
                labels.label_all_mounts(&mut specification);
            }
        }
        let rotation = log_config::rotation(host.log_config.as_ref())?;
        let (json_log, rotation) = (rotation.is_some(), rotation.unwrap_or_default());
        if json_log {
            // Clients may ask for the log before the shim has opened it. If this fails, the shim tries again.
            let _ = fs::File::options()
                .append(true)
                .create(true)
                .mode(0o640)
                .open(container.log_path());
        }
        let _ = fs::remove_dir_all(&container.bundle);
        let _ = fs::remove_file(container.exit_path());
        // With reserved space, the shim can record the container's exit even on a full disk.
        record_file::reserve(&container.exit_path(), EXIT_RECORD_BYTES)
            .map_err(io_error(container.exit_path().display()))?;
        fs::create_dir_all(&container.bundle).map_err(io_error(container.bundle.display()))?;
        let shim = ShimConfig {
            version: 1,
            id: container.id.to_string(),
            runtime: runtime.clone(),
            log_path: json_log.then(|| container.log_path()),
            log_size_bytes_max: rotation.size_bytes_max,
            log_files_max: rotation.files_max,
            log_compress: rotation.compress,
            log_attributes: log_attributes::written(record),
            log_forwarding: log_config::forwarding(record, self.plugins())?,
            exit_path: container.exit_path(),
            oom_path: self.inner.cgroups.oom_counter(&cgroup),
            container_cgroups: self.inner.cgroups.unmanaged(&cgroup),
            shim_cgroups: self.inner.cgroups.tracking(&self.inner.config.cgroup("shims")),
            device_cgroup: self.inner.cgroups.device_program_target(&cgroup),
            block_io: block_io.map(Box::new),
            capabilities: kept.0,
            init: host.init.unwrap_or(false),
            tty: record.config.tty.unwrap_or(false),
            open_stdin: record.config.open_stdin.unwrap_or(false),
            stdin_once: record.config.stdin_once.unwrap_or(false),
            attachers: match attachers {
                Attachers::Count(count) => u32::try_from(count).unwrap_or(u32::MAX),
                Attachers::Owner => 1,
            },
            ends_with_attachers: attachers == Attachers::Owner,
            working_dir: Some(working_dir.clone()),
            late_mounts,
            mount_label: record.selinux.as_ref().map(|labels| labels.mount.clone()),
            start_hooks: start_hooks.unwrap_or_default(),
            stop: Some(self.stop_settings(record)),
            loopback,
            host_executable: Some(self.inner.executable.original().clone()),
        };
        if let Some(process) = specification.process_mut() {
            // Our own shim creates and enters the working directory once everything is mounted.
            process.set_cwd(if runtime.is_none() { PathBuf::from("/") } else { working_dir });
        }
        write_json(&container.bundle.join("config.json"), &specification)?;
        write_json(&container.bundle.join(CONFIG_FILE), &shim)?;
        if let Some(profile) = profile.filter(|_| runtime.is_none()) {
            let path = container.bundle.join(SECCOMP_FILE);
            fs::write(&path, seccomp::compile(&profile)?).map_err(io_error(path.display()))?;
        }
        Ok(())
    }

    /// The external runtime to use, if any.
    fn runtime(&self, host: &HostConfig) -> Result<Option<PathBuf>> {
        let config = self.current_config();
        let wanted = host.runtime.as_deref().filter(|name| !name.is_empty());
        let Some(name) = wanted.or(config.default_runtime.as_deref()) else { return Ok(None) };
        if config.is_built_in(name) {
            return Ok(None);
        }
        match config.runtimes.get(name) {
            Some(path) => Ok(Some(path.clone())),
            None if name.starts_with('/') => Ok(Some(PathBuf::from(name))),
            None => Err(Error::invalid(format!("unknown or invalid runtime name: {name}"))),
        }
    }
}

fn check_not_removed(container: &Container) -> Result<()> {
    if container.is_marked_for_removal()
        || container.read(|record| record.state.status == Status::Removing)
    {
        return Err(Error::conflict("container is marked for removal and cannot be started"));
    }
    Ok(())
}

pub(super) fn write_json(path: &Path, value: &impl serde::Serialize) -> Result<()> {
    let text = serde_json::to_vec(value)
        .map_err(|e| Error::system(format!("{}: {e}", path.display())).with_source(e))?;
    fs::write(path, text).map_err(io_error(path.display()))
}

/// The runtime's error in Docker's words. A command that can't be run is the caller's mistake.
fn launch_error(message: &str, exit_code: i32) -> Error {
    if message.starts_with(swarm_log_drivers::OPEN_FAILED) {
        return Error::system(message);
    }
    let class = match exit_code {
        126 | 127 => ErrorClass::InvalidParameter,
        _ => ErrorClass::System,
    };
    Error::new(
        class,
        format!(
            "failed to create task for container: failed to create shim task: OCI runtime create failed: \
             unable to start container process: {message}: unknown"
        ),
    )
}

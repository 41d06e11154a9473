//! `docker create`: checks the request, merges the image's defaults, and writes the container's record.
//!
//! This neither runs nor mounts anything. Merging mirrors moby's `runconfig` merge.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;

use bollard_stubs::models::{
    ContainerConfig, ContainerCreateBody, ContainerCreateResponse, HostConfig, HostConfigLogConfig,
    ImageConfig,
};
use swarm_base::error::{Result, io as io_error};
use swarm_blocking::{aside, to_completion};
use swarm_image::Platform;

use crate::container::settings::{names, unsupported_limits, validate};
use crate::container::{Container, ContainerId, Record, health};
use crate::engine::Engine;
use crate::mounts::reach::reach_binds;

/// Maximum number of attempts to generate a name that is not taken.
const NAME_ATTEMPTS_MAX: u32 = 6;

impl Engine {
    /// Creates a container from a local image. Generates a name if none is given.
    #[swarm_base::boxed]
    pub async fn create(
        &self,
        name: Option<String>,
        body: ContainerCreateBody,
    ) -> Result<ContainerCreateResponse> {
        self.create_for(None, name, body).await
    }

    /// Like [`create`](Self::create), but an image for another platform counts as absent.
    #[swarm_base::boxed]
    pub async fn create_for(
        &self,
        platform: Option<&Platform>,
        name: Option<String>,
        body: ContainerCreateBody,
    ) -> Result<ContainerCreateResponse> {
        self.create_from(None, platform, name, body).await
    }

    /// Like [`create_for`](Self::create_for). With `image_id`, the container gets that image, whatever image has the
    /// name in `body`.
    #[swarm_base::boxed]
    pub async fn create_from(
        &self,
        image_id: Option<&str>,
        platform: Option<&Platform>,
        name: Option<String>,
        body: ContainerCreateBody,
    ) -> Result<ContainerCreateResponse> {
        let engine = self.clone();
        let image_id = image_id.map(str::to_owned);
        let platform = platform.cloned();
        to_completion(async move {
            engine.run_creation(image_id.as_deref(), platform.as_ref(), name, body).await
        })
        .await
    }

    async fn run_creation(
        &self,
        image_id: Option<&str>,
        platform: Option<&Platform>,
        name: Option<String>,
        body: ContainerCreateBody,
    ) -> Result<ContainerCreateResponse> {
        let name = name.filter(|name| !name.is_empty());
        let name = name.as_deref().map(names::validate).transpose()?.map(str::to_owned);
        let (mut config, mut host, networks) = split(body);
        validate::check_network_mode(&config, &host)?;
        normalize(&mut config, &mut host);

        reach_binds(&host).await?;

        let reference = config.image.clone().unwrap_or_default();
        let image = self.inner.images.find(image_id.unwrap_or(&reference), platform)?;
        merge(&mut config, image.config());

        self.fill_defaults(&mut host);
        // The options of log drivers name sockets and certificates.
        let mut warnings = aside(|| validate::check(&config, &host, &self.current_config()))?;
        self.inner.log_plugins.check(&host).await?;
        self.inner.namespaces.resolve_owners(&mut host)?;
        let selinux = self.inner.bundles.choose_labels(&host)?;
        warnings.extend(unsupported_limits::discard(&mut host, &self.limit_support())?);
        if platform.is_none() {
            warnings.extend(platform_warning(&image.platform(), &Platform::host()));
        }

        let id = ContainerId::random();
        if config.hostname.as_deref().unwrap_or_default().is_empty() {
            config.hostname = Some(default_hostname(&host, &id)?);
        }

        let volumes = self.volumes().create_plugin_volumes(id.as_str(), &config, &host).await;
        let record = Record {
            image: reference,
            image_id: image.id.as_str().to_owned(),
            networks,
            selinux,
            ..Record::new(id.clone(), config.clone(), host.clone())
        };

        let made = volumes.and_then(|()| {
            let name = self.take_name(name, &id)?;
            let made = aside(|| self.make(Record { name: name.clone(), ..record }));
            made.inspect_err(|_| self.inner.containers.release_name(&name))
        });
        if made.is_err() {
            self.volumes().remove_plugin_volumes(id.as_str(), &config, &host).await;
        }

        let container = made?;
        container.publish(&self.inner.events, "create", &[]);
        Ok(ContainerCreateResponse { id: id.to_string(), warnings })
    }

    fn make(&self, mut record: Record) -> Result<Arc<Container>> {
        self.inner.networking.plan(&mut record)?;
        self.inner.mounts.plan_inherited(&mut record)?;
        // Create the directory first and write the record last. If the daemon is killed in between, the next one
        // recognises the leftovers by the missing record.
        let directory = self.inner.machine.config.container_dir(record.id.as_str());
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        let planned = made
            .map_err(io_error(directory.display()))
            .and_then(|()| self.inner.mounts.plan(&mut record));
        let container = Arc::new(Container::new(record, &self.inner.machine.config));
        let prepared = planned
            .and_then(|()| container.overlay.create())
            .and_then(|()| container.read(|record| record.save(&container.directory, true)));
        if let Err(error) = prepared {
            let _ = container.overlay.remove();
            let _ = fs::remove_dir_all(&container.directory);
            let _ = container.read(|record| self.inner.mounts.release_volumes(record, true));
            return Err(error);
        }
        self.inner.containers.insert(container.clone());
        Ok(container)
    }

    fn take_name(&self, wanted: Option<String>, id: &ContainerId) -> Result<String> {
        if let Some(name) = wanted {
            self.inner.containers.reserve_name(&name, id)?;
            return Ok(name);
        }
        for attempt in 0..NAME_ATTEMPTS_MAX {
            let name = names::generate(attempt);
            if self.inner.containers.reserve_name(&name, id).is_ok() {
                return Ok(name);
            }
        }
        let name = id.short().to_owned();
        self.inner.containers.reserve_name(&name, id)?;
        Ok(name)
    }

    pub(crate) fn fill_defaults(&self, host: &mut HostConfig) {
        self.current_config()
            .defaults
            .fill_at_create(host, self.inner.machine.cgroups.is_unified());
        let defaults = &self.inner.machine.config.log_defaults;
        let log = host.log_config.get_or_insert_with(HostConfigLogConfig::default);
        let driver = log.typ.get_or_insert_default();
        if driver.is_empty() {
            defaults.driver().clone_into(driver);
        }
        let is_default = driver == defaults.driver();
        let has_cache = !["json-file", "local", "none"].contains(&driver.as_str());
        let options = log.config.get_or_insert_default();
        for (key, value) in &defaults.options {
            if is_default || (has_cache && key.starts_with("cache-")) {
                options.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
        let mode = host.network_mode.get_or_insert_default();
        if ["", "default", "bridge"].contains(&mode.as_str()) {
            *mode = if self.networks().default_bridge().is_some() { "bridge" } else { "none" }
                .to_owned();
        }
    }
}

/// Gives settings the one form in which Docker shows them.
fn normalize(config: &mut ContainerConfig, host: &mut HostConfig) {
    if let Some(directory) = &mut config.working_dir
        && let Ok(clean) = crate::mounts::destination(directory)
    {
        *directory = clean;
    }
    host.pids_limit = host.pids_limit.filter(|limit| *limit > 0);
}

/// Docker's warning about an image that this machine can only run by emulation, if at all.
fn platform_warning(image: &Platform, host: &Platform) -> Option<String> {
    (!host.accepts_config(image)).then(|| {
        format!(
            "The requested image's platform ({image}) does not match the detected host platform ({host}) and no specific platform was requested"
        )
    })
}

/// On the host's network a container gets the host's name, elsewhere the start of its own ID.
fn default_hostname(host: &HostConfig, id: &ContainerId) -> Result<String> {
    if host.network_mode.as_deref() != Some("host") {
        return Ok(id.short().to_owned());
    }
    let name = nix::unistd::gethostname().map_err(|e| io_error("hostname")(e.into()))?;
    Ok(name.to_string_lossy().into_owned())
}

type Parts =
    (ContainerConfig, HostConfig, HashMap<String, bollard_stubs::models::EndpointSettings>);

/// Splits the request's body, which is a `ContainerConfig` with two more fields.
fn split(body: ContainerCreateBody) -> Parts {
    let config = ContainerConfig {
        hostname: body.hostname,
        domainname: body.domainname,
        user: body.user,
        attach_stdin: body.attach_stdin,
        attach_stdout: body.attach_stdout,
        attach_stderr: body.attach_stderr,
        exposed_ports: body.exposed_ports,
        tty: body.tty,
        open_stdin: body.open_stdin,
        stdin_once: body.stdin_once,
        env: body.env,
        cmd: body.cmd,
        healthcheck: body.healthcheck,
        args_escaped: body.args_escaped,
        image: body.image,
        volumes: body.volumes,
        working_dir: body.working_dir,
        entrypoint: body.entrypoint,
        network_disabled: body.network_disabled,
        on_build: body.on_build,
        labels: body.labels,
        stop_signal: body.stop_signal,
        stop_timeout: body.stop_timeout,
        shell: body.shell,
    };
    let networks = body.networking_config.and_then(|n| n.endpoints_config).unwrap_or_default();
    (config, body.host_config.unwrap_or_default(), networks)
}

/// Fills in what the user left out from the image.
pub(crate) fn merge(config: &mut ContainerConfig, image: ImageConfig) {
    let empty_text = |text: &Option<String>| text.as_deref().unwrap_or_default().is_empty();
    let empty_list = |list: &Option<Vec<String>>| list.as_deref().unwrap_or_default().is_empty();
    if empty_text(&config.user) {
        config.user = image.user;
    }
    if empty_text(&config.working_dir) {
        config.working_dir = image.working_dir;
    }
    if empty_text(&config.stop_signal) {
        config.stop_signal = image.stop_signal;
    }
    health::merge(&mut config.healthcheck, image.healthcheck);
    if config.shell.is_none() {
        config.shell = image.shell;
    }
    // A new entrypoint makes the image's arguments meaningless.
    if empty_list(&config.entrypoint) {
        if empty_list(&config.cmd) {
            config.cmd = image.cmd;
        }
        if config.entrypoint.is_none() {
            config.entrypoint = image.entrypoint;
        }
    }
    // Docker's way to say "no entrypoint at all".
    if config.entrypoint.as_deref().is_some_and(|e| e.len() == 1 && e[0].is_empty()) {
        config.entrypoint = None;
    }
    merge_env(config, image.env.unwrap_or_default());
    let labels = config.labels.get_or_insert_default();
    for (key, value) in image.labels.unwrap_or_default() {
        labels.entry(key).or_insert(value);
    }
    for (own, others) in
        [(&mut config.exposed_ports, image.exposed_ports), (&mut config.volumes, image.volumes)]
    {
        for other in others.unwrap_or_default() {
            let own = own.get_or_insert_default();
            if !own.contains(&other) {
                own.push(other);
            }
        }
    }
}

fn merge_env(config: &mut ContainerConfig, image: Vec<String>) {
    let own = config.env.get_or_insert_default();
    let name = |variable: &str| variable.split('=').next().unwrap_or_default().to_owned();
    let set: Vec<String> = own.iter().map(|variable| name(variable)).collect();
    own.extend(image.into_iter().filter(|variable| !set.contains(&name(variable))));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(items: &[&str]) -> Option<Vec<String>> {
        Some(items.iter().map(|item| (*item).to_owned()).collect())
    }

    #[test]
    fn merges_command_and_entrypoint() {
        let image = || ImageConfig {
            entrypoint: list(&["/entry"]),
            cmd: list(&["serve"]),
            ..Default::default()
        };
        let check = |entrypoint, cmd, expect: &[&str]| {
            let mut config = ContainerConfig { entrypoint, cmd, ..Default::default() };
            merge(&mut config, image());
            let entrypoint = config.entrypoint.unwrap_or_default();
            let args: Vec<String> =
                entrypoint.into_iter().chain(config.cmd.unwrap_or_default()).collect();
            assert_eq!(args, expect);
        };
        check(None, None, &["/entry", "serve"]);
        check(None, list(&["help"]), &["/entry", "help"]);
        check(list(&["/bin/sh"]), None, &["/bin/sh"]);
        check(list(&["/bin/sh"]), list(&["-c"]), &["/bin/sh", "-c"]);
        check(list(&[""]), list(&["true"]), &["true"]);
    }

    #[test]
    fn warns_about_an_image_for_another_platform() {
        let platform = |text| Platform::parse(text).expect("valid");
        let host = platform("linux/amd64");
        assert_eq!(platform_warning(&platform("linux/386"), &host), None);
        assert_eq!(
            platform_warning(&platform("linux/arm/v7"), &host).as_deref(),
            Some(
                "The requested image's platform (linux/arm/v7) does not match the detected host platform \
                 (linux/amd64) and no specific platform was requested"
            )
        );
    }

    #[test]
    fn merges_environment() {
        let mut config = ContainerConfig { env: list(&["A=2", "C=3"]), ..Default::default() };
        let env = list(&["A=1", "B=1"]);
        merge(&mut config, ImageConfig { env, ..Default::default() });
        assert_eq!(config.env, list(&["A=2", "C=3", "B=1"]));
    }
}

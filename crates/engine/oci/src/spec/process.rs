//! The process of a specification: arguments, environment, user, limits.

use bollard_stubs::models::ContainerConfig;
use oci_spec::runtime::{
    Box as ConsoleSize, BoxBuilder, Capabilities, LinuxCapabilities, LinuxCapabilitiesBuilder,
    Process, ProcessBuilder, User, UserBuilder,
};
use swarm_base::error::{Error, Result};

use super::built::built;
use super::capabilities::CapabilitySet;
use super::input::SpecInput;
use super::ulimits;
use super::user::ProcessUser;

/// PATH of a container whose image sets none (moby's `system.DefaultPathEnv`).
const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Builds the process.
pub(super) fn process(input: &SpecInput<'_>) -> Result<Process> {
    let mut builder = ProcessBuilder::default()
        .terminal(input.config.tty.unwrap_or(false))
        .user(user(&input.user)?)
        .args(input.args.clone())
        .env(environment(input.config, &input.user.home))
        .rlimits(ulimits::rlimits(input.host)?);
    // Always set it, so that the daemon's own score is not inherited.
    let score = input.host.oom_score_adj.unwrap_or(0);
    builder = builder.oom_score_adj(i32::try_from(score).unwrap_or(1000));
    let mut process = built(builder.build())?;
    process.set_no_new_privileges(input.no_new_privileges.then_some(true));
    if input.config.tty == Some(true) {
        process.set_console_size(console_size(terminal_size(input.host.console_size.as_deref()))?);
    }
    process.set_apparmor_profile(input.apparmor.clone());
    process.set_capabilities(input.capabilities.map(capability_sets).transpose()?);
    Ok(process)
}

/// The rows and columns of the API's `ConsoleSize`; `None` unless both are set, and fit a terminal.
pub fn terminal_size<T: Copy + TryInto<u16>>(size: Option<&[T]>) -> Option<(u16, u16)> {
    let &[rows, columns] = size? else { return None };
    let size = (rows.try_into().ok()?, columns.try_into().ok()?);
    (size != (0, 0)).then_some(size)
}

/// Rows and columns, as a specification has them.
pub fn console_size(size: Option<(u16, u16)>) -> Result<Option<ConsoleSize>> {
    let Some((rows, columns)) = size else { return Ok(None) };
    built(BoxBuilder::default().height(rows).width(columns).build()).map(Some)
}

/// The IDs of a process.
pub fn user(user: &ProcessUser) -> Result<User> {
    let ids = UserBuilder::default().uid(user.uid).gid(user.gid);
    built(ids.additional_gids(user.additional_gids.clone()).build())
}

/// The sets of a process that an external runtime limits to these capabilities.
pub fn capability_sets(set: CapabilitySet) -> Result<LinuxCapabilities> {
    let names: Capabilities = set
        .names()
        .map(|name| name.trim_start_matches("CAP_").parse())
        .collect::<std::result::Result<_, _>>()
        .map_err(|e| Error::system("naming capabilities").with_source(e))?;
    let mut capabilities = built(
        LinuxCapabilitiesBuilder::default()
            .bounding(names.clone())
            .effective(names.clone())
            .permitted(names)
            .build(),
    )?;
    capabilities.set_inheritable(None);
    capabilities.set_ambient(None);
    Ok(capabilities)
}

/// PATH, HOSTNAME, TERM and HOME as Docker sets them, then the configuration's variables. The last value of a variable
/// wins.
pub fn environment(config: &ContainerConfig, home: &str) -> Vec<String> {
    let mut env = vec![DEFAULT_PATH.to_owned()];
    if let Some(hostname) = config.hostname.as_deref() {
        env.push(format!("HOSTNAME={hostname}"));
    }
    if config.tty.unwrap_or(false) {
        env.push("TERM=xterm".to_owned());
    }
    for variable in config.env.iter().flatten() {
        let name = variable.split('=').next().unwrap_or(variable);
        let prefix = format!("{name}=");
        env.retain(|existing| !existing.starts_with(&prefix));
        if variable.contains('=') {
            env.push(variable.clone());
        }
    }
    if !env.iter().any(|existing| existing.starts_with("HOME=")) {
        env.push(format!("HOME={home}"));
    }
    env
}

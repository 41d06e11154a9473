//! The `startContainer` hooks of CDI devices.
//!
//! Their programs are files of the image, and libcontainer would run them with all capabilities. So the executor runs
//! them, once it is confined.

use libcontainer::container::{ContainerStatus, State};
use libcontainer::oci_spec::runtime::Hook;

use super::bundle::ShimConfig;
use super::failure::Failure;

#[derive(Clone, Default)]
pub(super) struct StartHooks {
    hooks: Vec<Hook>,
    /// What they read from their input.
    state: State,
}

impl StartHooks {
    /// The bundle must be the current directory.
    pub(super) fn of(config: &ShimConfig) -> Self {
        let bundle = std::env::current_dir().unwrap_or_default();
        let state = State::new(&config.id, ContainerStatus::Created, None, bundle);
        Self { hooks: config.start_hooks.clone(), state }
    }

    /// A hook without an environment gets the container's.
    pub(super) fn run(&self, environment: &[String]) -> Result<(), Failure> {
        if self.hooks.is_empty() {
            return Ok(());
        }
        let state = State { pid: Some(nix::unistd::getpid().as_raw()), ..self.state.clone() };
        let environment = libcontainer::utils::parse_env(environment);
        libcontainer::hooks::run_hooks(
            Some(&self.hooks),
            Some(&state),
            None,
            None,
            Some(&environment),
        )
        .map_err(|error| Failure {
            exit_code: 128,
            message: format!("startContainer hook: {error}"),
        })
    }
}

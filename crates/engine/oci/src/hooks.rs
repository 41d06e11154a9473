//! Runs the hooks of a specification, which come from CDI devices.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::sys::memfd::{MFdFlags, memfd_create};
use oci_spec::runtime::{ContainerState, Hook, Hooks, Spec, State};

/// How often to check whether a hook with a timeout has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How much of a failed hook's standard error is reported.
const MESSAGE_BYTES_MAX: usize = 1024;

/// A moment at which hooks run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Stage {
    /// On the host, once the container has its mounts. The deprecated `prestart` is the same moment.
    #[serde(alias = "prestart")]
    CreateRuntime,
    /// In the container's namespaces, while the root is still the host's.
    CreateContainer,
    /// In the container, before its program.
    StartContainer,
    /// On the host, once the program runs.
    Poststart,
    /// On the host, after the container's end.
    Poststop,
}

/// A hook has failed, and the later ones have not run.
#[derive(Debug, thiserror::Error)]
#[error("error running {stage} hook {}: {cause}", program.display())]
pub struct HookError {
    stage: &'static str,
    program: PathBuf,
    cause: io::Error,
}

/// The hooks of one container.
#[derive(Debug, Clone, Default)]
pub struct ContainerHooks {
    hooks: Hooks,
    /// What the hooks read from their input.
    state: State,
    /// The environment of the container's process.
    environment: Vec<String>,
}

impl ContainerHooks {
    /// Takes them from the container's specification.
    pub fn of(spec: &Spec, id: &str, bundle: PathBuf) -> Self {
        let Some(hooks) = spec.hooks().clone() else { return Self::default() };
        let mut state = State::default();
        state.set_version(spec.version().clone()).set_id(id.to_owned()).set_bundle(bundle);
        let environment = spec.process().as_ref().and_then(|process| process.env().clone());
        Self { hooks, state, environment: environment.unwrap_or_default() }
    }

    /// Runs the hooks of a stage, one after the other. `pid` is the container's first process.
    pub fn run(&self, stage: Stage, pid: Option<i32>) -> Result<(), HookError> {
        use ContainerState::{Created, Creating, Running, Stopped};
        let (name, hooks, status) = match stage {
            Stage::CreateRuntime => ("createRuntime", self.hooks.create_runtime(), Creating),
            Stage::CreateContainer => ("createContainer", self.hooks.create_container(), Creating),
            Stage::StartContainer => ("startContainer", self.hooks.start_container(), Created),
            Stage::Poststart => ("poststart", self.hooks.poststart(), Running),
            Stage::Poststop => ("poststop", self.hooks.poststop(), Stopped),
        };
        // The image chooses a part of this environment, so no program of the host may get it.
        let inherited = if stage == Stage::StartContainer { &self.environment[..] } else { &[] };
        let mut state = self.state.clone();
        state.set_status(status).set_pid(pid);
        for hook in hooks.iter().flatten() {
            let failed = |cause| HookError { stage: name, program: hook.path().clone(), cause };
            execute(hook, hook.env().as_deref().unwrap_or(inherited), &state).map_err(failed)?;
        }
        Ok(())
    }
}

fn execute(hook: &Hook, environment: &[String], state: &State) -> io::Result<()> {
    // The state is far smaller than a pipe's buffer.
    let (input, mut feed) = io::pipe()?;
    feed.write_all(&serde_json::to_vec(state)?)?;
    drop(feed);

    let mut command = Command::new(hook.path());
    if let Some([name, arguments @ ..]) = hook.args().as_deref() {
        command.arg0(name).args(arguments);
    }
    command.env_clear().envs(environment.iter().filter_map(|variable| variable.split_once('=')));
    // Unlike a pipe, a file neither fills up nor has to be closed by the hook's children.
    let errors = File::from(memfd_create("hook", MFdFlags::MFD_CLOEXEC)?);
    let mut child =
        command.stdin(input).stdout(Stdio::null()).stderr(errors.try_clone()?).spawn()?;
    let status = match hook.timeout() {
        Some(seconds) => wait_or_kill(child, Duration::from_secs(seconds.unsigned_abs()))?,
        None => child.wait()?,
    };
    if status.success() {
        return Ok(());
    }
    let mut message = [0; MESSAGE_BYTES_MAX];
    let length = errors.read_at(&mut message, 0)?;
    let message = String::from_utf8_lossy(&message[..length]);
    Err(io::Error::other(format!("{status}, stderr: {:?}", message.trim())))
}

fn wait_or_kill(mut child: Child, timeout: Duration) -> io::Result<ExitStatus> {
    let start = Instant::now();
    while start.elapsed() < timeout {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    child.kill()?;
    child.wait()?;
    Err(io::Error::new(io::ErrorKind::TimedOut, format!("it ran past its timeout of {timeout:?}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn run(stage: Stage, script: &str, timeout: u32) -> Result<(), String> {
        let hook = json!([{ "path": "/bin/sh", "args": ["sh", "-c", script], "timeout": timeout }]);
        let hooks = json!({ "createRuntime": hook, "startContainer": hook });
        let mut spec = Spec::default();
        spec.set_hooks(serde_json::from_value(hooks).expect("hooks"));
        let hooks = ContainerHooks::of(&spec, "c1", "/bundle".into());
        hooks.run(stage, Some(7)).map_err(|error| error.to_string())
    }

    #[test]
    fn a_hook_reads_the_state() {
        let script = r#"grep '"id":"c1","status":"creating","pid":7,"bundle":"/bundle"'"#;
        assert_eq!(run(Stage::CreateRuntime, script, 60), Ok(()));
    }

    #[test]
    fn only_a_hook_in_the_container_gets_its_environment() {
        let script = r#"echo why >&2; test "$TERM" = xterm"#;
        assert_eq!(run(Stage::StartContainer, script, 60), Ok(()));
        let error = run(Stage::CreateRuntime, script, 60).expect_err("a failure");
        assert_eq!(
            error,
            "error running createRuntime hook /bin/sh: exit status: 1, stderr: \"why\""
        );
    }

    #[test]
    fn a_hook_is_killed_after_its_timeout() {
        let error = run(Stage::CreateRuntime, "exec sleep 600", 1).expect_err("a failure");
        assert!(error.ends_with("timeout of 1s"), "{error}");
    }
}

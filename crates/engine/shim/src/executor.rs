//! The last steps inside the container before it executes its own program: capabilities, seccomp, exec.
//!
//! libcontainer calls this with all capabilities (its spec names none), because installing a seccomp filter without
//! `no_new_privileges` requires CAP_SYS_ADMIN. So the order is: close the runtime's files, install the filter, drop the
//! capabilities, look up the program, execute it.
//!
//! A failure is sent through a pipe that a successful exec closes, so the launcher gets the error of execve itself.

use std::collections::HashMap;
use std::ffi::CString;
use std::fs::Permissions;
use std::io;
use std::os::fd::RawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use libcontainer::oci_spec::runtime::Spec;
use libcontainer::workload::{
    Executor, ExecutorError, ExecutorSetEnvsError, ExecutorValidationError,
};

use super::cgroup_view::CgroupView;
use super::failure::Failure;
use super::labels::{self, Transition};
use super::late_mounts::LateMounts;
use super::propagation::Propagation;
use super::start_hooks::StartHooks;
use super::sys::CommandLine;
use super::{descriptors, home, init, streams, sys, working_dir};

/// The launcher's settings for the steps before exec.
#[derive(Clone)]
pub(super) struct ContainerExecutor {
    /// Capabilities to keep, as bits.
    pub capabilities: u64,
    /// Seccomp filters, each a program for the kernel, installed in order.
    pub filters: Vec<Vec<u8>>,
    /// Set if this process stays as PID 1, under the name of an init, and runs the program as a child.
    pub init: Option<CommandLine>,
    /// Whether to bring the loopback interface up.
    pub loopback: bool,
    /// The remaining changes to its cgroup mounts.
    pub cgroup_view: CgroupView,
    /// How its binds propagate mounts.
    pub propagation: Propagation,
    /// The mounts that libcontainer does not make.
    pub late_mounts: LateMounts,
    /// The SELinux label of its file systems.
    pub mount_label: Option<String>,
    /// The hooks to run before the program.
    pub start_hooks: StartHooks,
    /// The program's working directory.
    pub working_dir: PathBuf,
    /// The descriptor of the pipe for the failure.
    pub failure_pipe: RawFd,
}

impl Executor for ContainerExecutor {
    fn exec(&self, spec: &Spec) -> Result<(), ExecutorError> {
        self.execute(spec)
    }

    fn validate(&self, spec: &Spec) -> Result<(), ExecutorValidationError> {
        let failed = |what: &'static str| {
            move |e: io::Error| ExecutorValidationError::ArgValidationError(format!("{what}: {e}"))
        };
        close_device_directories(spec).map_err(failed("folders of devices"))?;
        if self.loopback {
            sys::loopback_up().map_err(failed("loopback interface"))?;
        }
        resize_terminal(spec).map_err(failed("size of the terminal"))?;
        self.cgroup_view.apply().map_err(failed("cgroup mounts"))?;
        self.propagation.apply().map_err(failed("mount propagation"))?;
        if let Some(label) = &self.mount_label {
            labels::label_message_queues(spec, label).map_err(failed("SELinux label"))?;
        }
        self.late_mounts.apply().map_err(failed("error mounting"))?;
        labels::label_next_program(spec).map_err(failed("SELinux label"))?;
        working_dir::enter(&self.working_dir).map_err(failed("working directory"))
    }

    /// Does nothing: execve gets the environment directly, in the order and with the duplicates of the spec.
    fn setup_envs(&self, _envs: HashMap<String, String>) -> Result<(), ExecutorSetEnvsError> {
        Ok(())
    }
}

/// Makes the directories that libcontainer creates for devices, such as `/dev/net`, writable only for root.
/// libcontainer leaves them writable for everyone.
fn close_device_directories(spec: &Spec) -> io::Result<()> {
    let devices = spec.linux().as_ref().and_then(|linux| linux.devices().as_ref());
    let dev = Path::new("/dev");
    for device in devices.into_iter().flatten() {
        let directories = device.path().ancestors().skip(1);
        for directory in
            directories.take_while(|directory| *directory != dev && directory.starts_with(dev))
        {
            std::fs::set_permissions(directory, Permissions::from_mode(0o755))?;
        }
    }
    Ok(())
}

/// Gives the terminal its first size, which libcontainer ignores.
fn resize_terminal(spec: &Spec) -> io::Result<()> {
    let Some(size) = spec.process().as_ref().and_then(|process| process.console_size()) else {
        return Ok(());
    };
    let rows = size.height().try_into().map_err(io::Error::other)?;
    sys::resize(&io::stdin(), rows, size.width().try_into().map_err(io::Error::other)?)
}

struct Command {
    path: CString,
    args: Vec<CString>,
    env: Vec<CString>,
    name: String,
}

impl ContainerExecutor {
    /// Executes the program of a specification whose other settings are already in effect, or reports the failure.
    pub(super) fn execute(&self, spec: &Spec) -> ! {
        let failure = match (self.prepare(spec), self.init) {
            (Ok(command), Some(own)) => init::run(own, &command.args, || self.enter(&command)),
            (Ok(command), None) => self.enter(&command),
            (Err(failure), _) => failure,
        };
        failure.report(self.failure_pipe)
    }

    fn prepare(&self, spec: &Spec) -> Result<Command, Failure> {
        let process = spec.process().as_ref();
        let args = process.and_then(|p| p.args().clone()).unwrap_or_default();
        let mut env = process.and_then(|p| p.env().clone()).unwrap_or_default();
        home::remove_stand_in(&mut env);
        let name = args.first().cloned().unwrap_or_default();
        let unconfined = |e| system("confining the init", &e);
        let transition = self.init.map(|_| Transition::open(spec)).transpose();
        let transition = transition.map_err(unconfined)?.unwrap_or_default();
        let kept: Vec<RawFd> = transition.descriptors().chain([self.failure_pipe]).collect();
        descriptors::close_all_but(&kept);
        // The change of user has reset this to the host's setting for set-user-ID programs.
        sys::become_undumpable().map_err(|e| system("dumpable", &e))?;
        streams::take_ownership();
        for filter in &self.filters {
            sys::install_seccomp(filter)
                .map_err(|e| system("installing the seccomp filter", &e))?;
        }
        sys::limit_capabilities(self.capabilities)
            .map_err(|e| system("dropping capabilities", &e))?;
        transition.apply().map_err(unconfined)?;
        self.start_hooks.run(&env)?;
        let path = find_executable(&name, &env)?;
        Ok(Command {
            path: c_string(path.to_string_lossy().as_ref())?,
            args: args.iter().map(|a| c_string(a)).collect::<Result<_, _>>()?,
            env: env.iter().map(|e| c_string(e)).collect::<Result<_, _>>()?,
            name,
        })
    }

    fn enter(&self, command: &Command) -> Failure {
        sys::reset_signals();
        let error = sys::execve(&command.path, &command.args, &command.env);
        let shown = command.path.to_string_lossy();
        match error.raw_os_error() {
            Some(libc::ENOEXEC) => not_executable(&shown, "exec format error"),
            Some(libc::ENOENT) => not_found(&shown, "no such file or directory"),
            Some(libc::EACCES) => not_executable(&shown, "permission denied"),
            _ => not_executable(&command.name, &lower(&error)),
        }
    }
}

/// Finds the program like `exec.LookPath`, with the container's PATH and the container user's rights.
fn find_executable(name: &str, env: &[String]) -> Result<PathBuf, Failure> {
    if name.contains('/') {
        return match executable(Path::new(name)) {
            Ok(()) => Ok(PathBuf::from(name)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Err(stat_not_found(name)),
            Err(e) => Err(not_executable(name, &lower(&e))),
        };
    }
    let path = env.iter().rev().find_map(|e| e.strip_prefix("PATH=")).unwrap_or_default();
    let mut denied = false;
    for directory in path.split(':') {
        let directory = if directory.is_empty() { "." } else { directory };
        let candidate = Path::new(directory).join(name);
        match executable(&candidate) {
            Ok(()) => return Ok(candidate),
            Err(e) => denied |= e.kind() == io::ErrorKind::PermissionDenied,
        }
    }
    if denied && !name.is_empty() {
        return Err(not_executable(name, "permission denied"));
    }
    Err(not_found(name, "executable file not found in $PATH"))
}

fn executable(path: &Path) -> io::Result<()> {
    if path.metadata()?.is_dir() {
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, "is a directory"));
    }
    nix::unistd::access(path, nix::unistd::AccessFlags::X_OK)?;
    Ok(())
}

fn not_found(name: &str, why: &str) -> Failure {
    Failure { exit_code: 127, message: format!("exec: \"{name}\": {why}") }
}

fn stat_not_found(name: &str) -> Failure {
    let message = format!("exec: \"{name}\": stat {name}: no such file or directory");
    Failure { exit_code: 127, message }
}

fn not_executable(name: &str, why: &str) -> Failure {
    Failure { exit_code: 126, message: format!("exec: \"{name}\": {why}") }
}

fn system(what: &str, error: &io::Error) -> Failure {
    Failure { exit_code: 128, message: format!("{what}: {}", lower(error)) }
}

/// An OS error in the style of Go's messages: lower case, without the number.
pub(super) fn lower(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(code) => nix::errno::Errno::from_raw(code).desc().to_lowercase(),
        None => error.to_string(),
    }
}

fn c_string(text: &str) -> Result<CString, Failure> {
    CString::new(text).map_err(|_| Failure {
        exit_code: 126,
        message: format!("exec: {text:?}: invalid argument"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_as_in_docker() {
        let env = ["PATH=/nowhere:/bin:/usr/bin".to_owned()];
        for (name, code, message) in [
            (
                "no-such-program",
                127,
                "exec: \"no-such-program\": executable file not found in $PATH",
            ),
            ("/no/such", 127, "exec: \"/no/such\": stat /no/such: no such file or directory"),
            ("/etc/passwd", 126, "exec: \"/etc/passwd\": permission denied"),
            ("/etc", 126, "exec: \"/etc\": is a directory"),
        ] {
            let failure = find_executable(name, &env).err();
            let failure = failure.map(|f| (f.exit_code, f.message));
            assert_eq!(failure, Some((code, message.to_owned())));
        }
        assert!(find_executable("sh", &env).is_ok());
    }
}

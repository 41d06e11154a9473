//! The last steps inside the container before it executes its own program: capabilities, seccomp, exec.
//!
//! The process still has all capabilities, because installing a seccomp filter without `no_new_privileges` requires
//! CAP_SYS_ADMIN. So the order is: close the runtime's files, install the filter, drop the capabilities, look up the
//! program, execute it.
//!
//! A failure is sent through a pipe that a successful exec closes, so the launcher gets the error of execve itself.

use std::ffi::CString;
use std::fs::File;
use std::os::fd::{AsRawFd as _, RawFd};
use std::path::{Path, PathBuf};
use std::{fs, io};

use oci_spec::runtime::Spec;
use swarm_oci::hooks::{ContainerHooks, Stage};

use super::bundle::{SECCOMP_FILE, ShimConfig};
use super::failure::{During as _, Failure};
use super::labels::Transition;
use super::sys::CommandLine;
use super::{descriptors, init, streams, sys};

/// The launcher's settings for the steps before exec.
pub(super) struct ContainerExecutor {
    /// Capabilities to keep, as bits.
    capabilities: u64,
    /// Seccomp filters, each a program for the kernel, installed in order.
    filters: Vec<Vec<u8>>,
    /// Set if this process stays as PID 1, under the name of an init, and runs the program as a child.
    init: Option<CommandLine>,
    hooks: ContainerHooks,
}

struct Command {
    path: CString,
    args: Vec<CString>,
    env: Vec<CString>,
    name: String,
}

impl ContainerExecutor {
    /// The container's bundle must be the current directory.
    pub(super) fn new(config: &ShimConfig) -> Result<Self, Failure> {
        Ok(Self {
            capabilities: config.capabilities,
            filters: read_filters().during(SECCOMP_FILE)?,
            init: None,
            hooks: ContainerHooks::default(),
        })
    }

    /// Adds the steps that only a container's first process takes.
    pub(super) fn for_first_process(
        self,
        config: &ShimConfig,
        hooks: &ContainerHooks,
    ) -> Result<Self, Failure> {
        let init = config.init.then(CommandLine::find).transpose().during("init")?;
        Ok(Self { init, hooks: hooks.clone(), ..self })
    }

    /// Executes the program of a specification whose other settings are already in effect, or reports the failure.
    pub(super) fn execute(&self, spec: &Spec, failure_pipe: &File) -> ! {
        let failure = match (self.prepare(spec, failure_pipe), self.init) {
            (Ok(command), Some(own)) => init::run(own, &command.args, || self.enter(&command)),
            (Ok(command), None) => self.enter(&command),
            (Err(failure), _) => failure,
        };
        failure.report(failure_pipe)
    }

    fn prepare(&self, spec: &Spec, failure_pipe: &File) -> Result<Command, Failure> {
        let process = spec.process().as_ref();
        let args = process.and_then(|p| p.args().clone()).unwrap_or_default();
        let env = process.and_then(|p| p.env().clone()).unwrap_or_default();
        let name = args.first().cloned().unwrap_or_default();
        let unconfined = |e| system("confining the init", &e);
        let transition = self.init.map(|_| Transition::open(spec)).transpose();
        let transition = transition.map_err(unconfined)?.unwrap_or_default();
        let kept: Vec<RawFd> = transition.descriptors().chain([failure_pipe.as_raw_fd()]).collect();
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
        // These hooks are programs of the image, so they run only once the process is confined.
        self.hooks.run(Stage::StartContainer, Some(nix::unistd::getpid().as_raw()))?;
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

/// Reads the bundle's filters: each has a little-endian byte count, followed by that many bytes.
fn read_filters() -> io::Result<Vec<Vec<u8>>> {
    let bytes = match fs::read(SECCOMP_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let mut rest = bytes.as_slice();
    let mut filters = Vec::new();
    while let Some((length, tail)) = rest.split_first_chunk::<4>() {
        let length = u32::from_le_bytes(*length) as usize;
        let Some((filter, tail)) = tail.split_at_checked(length) else {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "truncated filter"));
        };
        filters.push(filter.to_vec());
        rest = tail;
    }
    Ok(filters)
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

//! Why a container could not be launched, and how the launcher learns it from the executor.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Write as _};
use std::os::fd::OwnedFd;

use swarm_oci::hooks::HookError;

/// Why the container's program could not be executed, with Docker's exit code for it.
pub(super) struct Failure {
    /// 126 for not executable, 127 for not found, 128 for failures that are unrelated to the program.
    pub exit_code: i32,
    /// The message of Docker's runtime.
    pub message: String,
}

impl Failure {
    /// Sends the failure to the launcher, and ends this process without running destructors.
    pub(super) fn report(self, mut pipe: &File) -> ! {
        let text = format!("{}\n{}", self.exit_code, self.message);
        // If the launcher is gone, nobody needs the report.
        let _ = pipe.write_all(text.as_bytes());
        std::process::exit(self.exit_code)
    }
}

impl From<HookError> for Failure {
    fn from(error: HookError) -> Self {
        Self { exit_code: 128, message: error.to_string() }
    }
}

/// Reads the executor's failure from the pipe. An empty pipe means that exec succeeded.
pub(super) fn read_failure(pipe: OwnedFd) -> Option<Failure> {
    let mut text = String::new();
    File::from(pipe).read_to_string(&mut text).ok()?;
    let (code, message) = text.split_once('\n')?;
    Some(Failure { exit_code: code.parse().unwrap_or(128), message: message.to_owned() })
}

/// A failure of the shim itself.
pub(super) fn internal(what: &str, error: io::Error) -> Failure {
    Failure { exit_code: 128, message: format!("{what}: {error}") }
}

/// Turns an error of the system into a failure that names the step.
pub(super) trait During<T> {
    fn during(self, step: impl Display) -> Result<T, Failure>;
}

impl<T, E: Into<io::Error>> During<T> for Result<T, E> {
    fn during(self, step: impl Display) -> Result<T, Failure> {
        self.map_err(|error| internal(&step.to_string(), error.into()))
    }
}

//! The HAProxy process: runs only checked configurations, reloads without losing connections, and stops gracefully.
//!
//! HAProxy runs as a master with a worker (`-W`). On SIGUSR2 the master re-executes itself and passes the old worker's
//! listening sockets to the new one (`expose-fd listeners`), so no connection is refused or lost in between. The old
//! worker exits when its last connection ends.

mod check;
mod claim;
mod log;

use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use thiserror::Error;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

use crate::settings::Settings;
pub(crate) use check::Refusal;
use claim::Claim;

const PROGRAM: &str = "haproxy";
/// A new worker must have loaded all servers and answer within this time.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(10);
/// A master that still handles its last reload may miss the next signal, so the signal is repeated.
const RELOAD_RETRY: Duration = Duration::from_secs(3);
/// The time for each step of a shutdown. Docker allows ten seconds in total.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// HAProxy can't be run as requested.
#[derive(Debug, Error)]
pub(crate) enum HaproxyError {
    #[error("{PROGRAM} not found: install the package haproxy")]
    NotFound,
    #[error("can't write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error(
        "another interlock uses {}: stop it, or give this one its own files with \
         HAPROXY_PROXY_CONFIG_PATH and HAPROXY_PID_PATH, and its own port with HAPROXY_PORT",
        path.display()
    )]
    Claimed { path: PathBuf },
    #[error("can't run {PROGRAM}")]
    Run(#[source] io::Error),
    #[error("haproxy refuses the configuration: {0}")]
    Refused(Refusal),
    #[error("haproxy exited at once ({0}): check that its ports are free and that it may use them")]
    Ended(ExitStatus),
    #[error("haproxy did not load the configuration within {START_TIMEOUT:?}")]
    Late,
}

/// The process, its files, and its current configuration.
#[derive(Debug)]
pub(crate) struct Haproxy {
    program: PathBuf,
    config: PathBuf,
    pid_file: PathBuf,
    /// Locks on both files. While they are held, no other Interlock manages the HAProxy that the files refer to.
    _claims: [Claim; 2],
    /// Holds the admin socket, which nobody else may access.
    directory: TempDir,
    child: Option<Child>,
    /// The worker that answered last.
    worker: Option<u32>,
    /// The current configuration.
    text: String,
}

impl Haproxy {
    /// # Errors
    /// [`HaproxyError`] if HAProxy is not installed, its files can't be written, or another Interlock uses them.
    pub(crate) fn new(settings: &Settings) -> Result<Self, HaproxyError> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        // A user's PATH may lack the directories of daemons.
        let directories =
            std::env::split_paths(&path).chain(["/usr/sbin".into(), "/usr/local/sbin".into()]);
        let mut programs = directories.map(|directory: PathBuf| directory.join(PROGRAM));
        let program = programs.find(|program| program.is_file()).ok_or(HaproxyError::NotFound)?;
        let claims = [Claim::take(&settings.config_path)?, Claim::take(&settings.pid_path)?];
        let directory = tempfile::Builder::new().prefix("interlock-").tempdir();
        let directory = directory
            .map_err(|source| HaproxyError::Write { path: std::env::temp_dir(), source })?;
        Ok(Self {
            program,
            config: settings.config_path.clone(),
            pid_file: settings.pid_path.clone(),
            _claims: claims,
            directory,
            child: None,
            worker: None,
            text: String::new(),
        })
    }

    /// The admin socket that the configuration must contain.
    pub(crate) fn socket(&self) -> PathBuf {
        self.directory.path().join("haproxy.sock")
    }

    /// Whether HAProxy runs.
    pub(crate) fn runs_any(&self) -> bool {
        self.child.is_some()
    }

    /// Whether HAProxy runs with this configuration.
    pub(crate) fn runs(&self, text: &str) -> bool {
        self.child.is_some() && self.text == text
    }

    /// Checks a configuration with HAProxy.
    ///
    /// # Errors
    /// [`HaproxyError::Refused`] if HAProxy rejects it.
    pub(crate) async fn check(&self, text: &str) -> Result<(), HaproxyError> {
        let new = self.unchecked();
        write(&new, text).await?;
        let checked = check::check(&self.program, &new).await.map_err(HaproxyError::Run)?;
        checked.map_err(HaproxyError::Refused)
    }

    /// The path of a configuration that is not checked yet.
    fn unchecked(&self) -> PathBuf {
        suffixed(&self.config, ".new")
    }

    /// Runs HAProxy with the configuration that was checked last.
    ///
    /// # Errors
    /// [`HaproxyError`] if HAProxy does not start with it.
    pub(crate) async fn load(&mut self, text: &str) -> Result<(), HaproxyError> {
        let failed = |source| HaproxyError::Write { path: self.config.clone(), source };
        tokio::fs::rename(self.unchecked(), &self.config).await.map_err(failed)?;
        text.clone_into(&mut self.text);
        match self.child.as_ref().and_then(Child::id) {
            Some(pid) => {
                signal(pid, Signal::SIGUSR2);
                self.await_worker(Some(pid)).await
            }
            None => self.start().await,
        }
    }

    /// Starts HAProxy with its current configuration.
    pub(crate) async fn start(&mut self) -> Result<(), HaproxyError> {
        let mut command = Command::new(&self.program);
        command.arg("-W").arg("-f").arg(&self.config).arg("-p").arg(&self.pid_file);
        // A HAProxy that an earlier Interlock left running keeps serving until the new one is ready.
        if let Some(pid) = self.running_master().await {
            tracing::info!(pid, "taking over from a running haproxy");
            command.arg("-sf").arg(pid.to_string());
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(HaproxyError::Run)?;
        log::follow(&mut child);
        self.child = Some(child);
        self.worker = None;
        self.await_worker(None).await
    }

    /// Waits until HAProxy exits by itself; forever if it does not run.
    pub(crate) async fn ended(&mut self) -> io::Result<ExitStatus> {
        let Some(child) = &mut self.child else { return std::future::pending().await };
        let status = child.wait().await;
        self.child = None;
        status
    }

    /// Stops HAProxy: gracefully at first, then by force if that takes too long.
    pub(crate) async fn stop(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        for stop_signal in [Signal::SIGUSR1, Signal::SIGTERM, Signal::SIGKILL] {
            if let Some(pid) = child.id() {
                signal(pid, stop_signal);
            }
            if tokio::time::timeout(STOP_TIMEOUT, child.wait()).await.is_ok() {
                break;
            }
        }
        // Nobody needs the file any more, so errors don't matter.
        let _ = tokio::fs::remove_file(&self.pid_file).await;
    }

    /// Waits for a worker other than the one that answered last. `reloading` is the master's PID if it was asked to
    /// reload.
    async fn await_worker(&mut self, reloading: Option<u32>) -> Result<(), HaproxyError> {
        let deadline = Instant::now() + START_TIMEOUT;
        let mut asked = Instant::now();
        let socket = self.socket();
        loop {
            let answer = tokio::time::timeout(START_TIMEOUT, worker(&socket)).await;
            if let Ok(Ok(Some(worker))) = answer
                && self.worker != Some(worker)
            {
                self.worker = Some(worker);
                return Ok(());
            }
            let ended = self.child.as_mut().and_then(|child| child.try_wait().ok().flatten());
            if let Some(status) = ended {
                self.child = None;
                return Err(HaproxyError::Ended(status));
            }
            if Instant::now() > deadline {
                return Err(HaproxyError::Late);
            }
            if let Some(pid) = reloading
                && asked.elapsed() > RELOAD_RETRY
            {
                signal(pid, Signal::SIGUSR2);
                asked = Instant::now();
            }
            tokio::time::sleep(START_POLL).await;
        }
    }

    /// Returns the master that the PID file names, if it is a HAProxy with our configuration.
    async fn running_master(&self) -> Option<u32> {
        let text = tokio::fs::read_to_string(&self.pid_file).await.ok()?;
        let pid = text.split_whitespace().next()?.parse().ok()?;
        let line = tokio::fs::read(format!("/proc/{pid}/cmdline")).await.ok()?;
        let words: Vec<&[u8]> = line.split(|byte| *byte == 0).collect();
        let is_it = words.first().is_some_and(|word| word.ends_with(PROGRAM.as_bytes()));
        let config = self.config.as_os_str().as_encoded_bytes();
        (is_it && words.contains(&config)).then_some(pid)
    }
}

/// Asks the process behind the socket for its PID.
async fn worker(socket: &Path) -> io::Result<Option<u32>> {
    let mut stream = UnixStream::connect(socket).await?;
    stream.write_all(b"show info\n").await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let pid = answer.lines().find_map(|line| line.strip_prefix("Pid: "));
    Ok(pid.and_then(|pid| pid.trim().parse().ok()))
}

async fn write(path: &Path, text: &str) -> Result<(), HaproxyError> {
    let failed = |source| HaproxyError::Write { path: path.to_owned(), source };
    // The file contains the password of the statistics page.
    let mut options = tokio::fs::OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(path).await.map_err(failed)?;
    file.write_all(text.as_bytes()).await.map_err(failed)?;
    file.flush().await.map_err(failed)
}

fn suffixed(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn signal(pid: u32, signal: Signal) {
    let Ok(pid) = i32::try_from(pid) else { return };
    // The process may have exited already.
    if let Err(error) = kill(Pid::from_raw(pid), signal) {
        tracing::debug!(%error, %signal, "can't signal haproxy");
    }
}

#[cfg(test)]
mod tests;

//! The shim's second half: copies the output to the log, serves the socket, reaps children and writes the exit record.
//!
//! The socket's protocol has one line per request and per response. `status` returns `running <pid>`; `kill <signal>`
//! and `resize <rows> <columns>` return `ok` or `err <errno>`. `hold <key>` comes with a socket of the API, and the `ok`
//! of `fetch <key>` comes with a copy of it. `attach <streams>` returns `ok`, and from then on the connection uses the
//! protocol in `attached`. When the container ends, every client gets `exit <json>`. The shim exits once attached clients
//! have the rest of the output.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use swarm_docker_values::timestamp;
use swarm_files::record_file;

use super::attached::{Attached, Wanted};
use super::bundle::{ExitRecord, SOCKET_FILE, ShimConfig};
use super::json_log::{JsonLog, Stream};
use super::line_splitter::LineSplitter;
use super::log_feed::LogFeed;
use super::streams::Launched;
use super::sys;
use super::termination::{self, Termination};

/// How many clients are served at a time. The daemon needs one; a second may be its successor.
const CLIENTS_MAX: usize = 8;
/// How long output may continue after the process has ended, for descendants that outlive it. Docker waits as long.
const DRAIN_MAX: Duration = Duration::from_secs(2);
/// How long the end of a container waits for its log driver.
const DELIVERY_WAIT: Duration = Duration::from_secs(2);
/// How long the log driver may continue after that. Docker waits as long.
const DELIVERY_MAX: Duration = Duration::from_secs(10);
/// How often to retry a log that lacks lines while the container writes nothing.
const LOST_LINES_MILLISECONDS: u16 = 1000;
/// How long output waits for clients that attached before the start, since the daemon may have died in the meantime.
const ATTACHERS_NANOS_MAX: u64 = 10_000_000_000;
/// How often to check for them.
const ATTACHERS_MILLISECONDS: u16 = 100;
/// How long after the launch or a request the monitor releases memory. Most execs end before, and save that work.
const RELEASE_DELAY: Duration = Duration::from_secs(1);
/// Protects the shim from the OOM killer.
const OOM_SCORE: &str = "-998";
/// How many bytes are read from a pipe at a time. A pipe holds up to 64 KiB; a quarter of that keeps the shim small.
const READ_BYTES: usize = 16 * 1024;

/// Monitors what was launched until it has ended. The bundle must be the current directory.
pub(super) fn run(
    config: ShimConfig,
    launched: Launched,
    listener: UnixListener,
) -> io::Result<()> {
    let mut monitor = Monitor::open(config, launched, listener)?;
    monitor.serve();
    let feed = monitor.feed.take();
    // Clients must not wait for the log's receiver.
    drop(monitor);
    if let Some(mut feed) = feed {
        feed.finish(DELIVERY_MAX);
    }
    Ok(())
}

struct Output {
    stream: Stream,
    pipe: Option<File>,
    splitter: LineSplitter,
}

struct Monitor {
    pid: Pid,
    config: ShimConfig,
    listener: UnixListener,
    signals: SignalFd,
    outputs: [Output; 2],
    log: Option<JsonLog>,
    feed: Option<LogFeed>,
    clients: Vec<UnixStream>,
    attached: Attached,
    /// The time until which output waits for clients that attached before the start.
    hold_until: u64,
    is_over: bool,
    termination: Termination,
    /// The sockets of the API that the container has mounted, with their keys.
    api_sockets: Vec<(String, OwnedFd)>,
    /// When to release the memory that the launch or a request has used.
    release_at: Option<Instant>,
}

impl Monitor {
    fn open(config: ShimConfig, launched: Launched, listener: UnixListener) -> io::Result<Self> {
        let Launched { pid, stdout, stderr, stdin, logger } = launched;
        let pid = Pid::from_raw(pid);

        // Signals only arrive through a signalfd while they are blocked.
        let mut mask = termination::signals();
        mask.add(Signal::SIGCHLD);
        mask.thread_block()?;
        let signals = SignalFd::with_flags(&mask, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;

        evade_oom_killer();

        let log = config.log_path.as_deref().and_then(|path| open_log(path, &config));
        let feed = logger.map(LogFeed::new).transpose()?;
        listener.set_nonblocking(true)?;

        // A terminal has one descriptor for both directions.
        let input = if config.tty { stdout.try_clone().ok() } else { stdin }.map(File::from);
        if let Some(input) = &input {
            sys::set_nonblocking(input)?;
        }
        let output = |stream, pipe: Option<OwnedFd>| Output {
            stream,
            pipe: pipe.map(File::from),
            splitter: LineSplitter::new(),
        };
        let outputs = [output(Stream::Stdout, Some(stdout)), output(Stream::Stderr, stderr)];
        let attached = Attached::new(input, config.stdin_once && !config.tty);

        let hold_until = timestamp::now_nanos() + ATTACHERS_NANOS_MAX;
        let clients = Vec::new();
        Ok(Self {
            pid,
            config,
            listener,
            signals,
            outputs,
            log,
            feed,
            clients,
            attached,
            hold_until,
            is_over: false,
            termination: Termination::default(),
            api_sockets: Vec::new(),
            release_at: Some(Instant::now() + RELEASE_DELAY),
        })
    }

    fn serve(&mut self) {
        let mut ended = None;
        let status = loop {
            ended = ended.or_else(|| self.reap());
            if self.holds_output() {
                self.wait_and_handle(ATTACHERS_MILLISECONDS.into());
                continue;
            }
            if let Some(code) = ended {
                break code;
            }
            let is_abandoned = self.config.ends_with_attachers && self.attached.is_empty();
            if is_abandoned || self.termination.take_kill(Instant::now()) {
                let _ = kill(self.pid, Signal::SIGKILL);
            }
            if !self.wait_and_handle(self.timeout()) {
                self.report_lost_lines();
            }
            if self.release_at.take_if(|at| *at <= Instant::now()).is_some() {
                swarm_base::memory::trim();
            }
        };

        self.is_over = true;
        self.drain();
        if let Some(feed) = &mut self.feed {
            feed.finish(DELIVERY_WAIT);
        }
        // The container's next run may rotate the files at once.
        if let Some(log) = &mut self.log {
            log.await_compression();
        }

        self.finish(status);
        while self.attached.is_behind() {
            self.wait_and_handle(PollTimeout::NONE);
        }
    }

    /// How long to wait for events while the container runs.
    fn timeout(&self) -> PollTimeout {
        // The container may never write another line, so retry until the log mentions the missing ones.
        if self.log.as_ref().is_some_and(|log| log.lost_lines() > 0) {
            return LOST_LINES_MILLISECONDS.into();
        }
        let now = Instant::now();
        let release = self.release_at.map(|at| at.saturating_duration_since(now));
        match self.termination.time_left(now).or(release) {
            // `poll` rounds down, and would return at once during the last millisecond.
            Some(left) => {
                PollTimeout::try_from(left + Duration::from_millis(1)).unwrap_or(PollTimeout::MAX)
            }
            None => PollTimeout::NONE,
        }
    }

    /// Children are reaped elsewhere, so this only acts on a shutdown.
    fn read_signals(&mut self) {
        while let Ok(Some(signal)) = self.signals.read_signal() {
            let Some(stop) = self.config.stop.filter(|_| !self.is_over) else { continue };
            if signal.ssi_signo == Signal::SIGTERM as u32
                && let Some(stop_signal) =
                    self.termination.receive(Instant::now(), signal.ssi_pid, stop)
            {
                let _ = send_signal(self.pid, stop_signal);
            }
        }
    }

    fn holds_output(&self) -> bool {
        self.attached.arrived < self.config.attachers && timestamp::now_nanos() < self.hold_until
    }

    fn report_lost_lines(&mut self) {
        if let Some(log) = &mut self.log {
            log.report_lost(timestamp::now_nanos());
        }
    }

    /// Waits for events and handles them; returns false on timeout.
    fn wait_and_handle(&mut self, timeout: PollTimeout) -> bool {
        let ready = self.poll(timeout);
        if ready.is_empty() {
            return false;
        }

        for source in ready {
            match source {
                Source::Signal => self.read_signals(),
                Source::Listener => self.accept(),
                Source::Output(index) => self.copy(index),
                Source::Client(fd) => {
                    self.answer(fd);
                    self.release_at.get_or_insert_with(|| Instant::now() + RELEASE_DELAY);
                }
                Source::Attached(fd, ready) => self.attached.handle(fd, ready),
                Source::Feed => {}
            }
        }

        // `Source::Feed` only ends the wait. The feed is flushed here in any case, since `copy` may have added to it.
        if let Some(feed) = &mut self.feed {
            feed.flush();
        }
        true
    }

    fn poll(&self, timeout: PollTimeout) -> Vec<Source> {
        let mut sources = vec![Source::Signal, Source::Listener];
        let mut fds = vec![
            PollFd::new(self.signals.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.listener.as_fd(), PollFlags::POLLIN),
        ];

        // While a reader is missing or behind, the output stays in the pipes. Once they are full, the container waits.
        let takes_output = !self.holds_output()
            && self.attached.has_space(self.is_over)
            && self.feed.as_ref().is_none_or(|feed| feed.has_space(self.is_over));
        if let Some(socket) = self.feed.as_ref().and_then(LogFeed::waiting) {
            sources.push(Source::Feed);
            fds.push(PollFd::new(socket, PollFlags::POLLOUT));
        }
        for (index, output) in self.outputs.iter().enumerate() {
            if let Some(pipe) = output.pipe.as_ref().filter(|_| takes_output) {
                sources.push(Source::Output(index));
                fds.push(PollFd::new(pipe.as_fd(), PollFlags::POLLIN));
            }
        }

        for client in &self.clients {
            sources.push(Source::Client(client.as_raw_fd()));
            fds.push(PollFd::new(client.as_fd(), PollFlags::POLLIN));
        }
        for (fd, flags) in self.attached.polled() {
            sources.push(Source::Attached(fd.as_raw_fd(), PollFlags::empty()));
            fds.push(PollFd::new(fd, flags));
        }

        if poll(&mut fds, timeout).is_err() {
            return vec![Source::Signal]; // interrupted: check the children
        }
        let ready = fds.iter().map(|fd| fd.revents().unwrap_or(PollFlags::empty()));
        let ready = sources.into_iter().zip(ready).filter(|(_, ready)| !ready.is_empty());
        ready
            .map(|(source, ready)| match source {
                Source::Attached(fd, _) => Source::Attached(fd, ready),
                source => source,
            })
            .collect()
    }

    fn copy(&mut self, index: usize) {
        let output = &mut self.outputs[index];
        let mut buffer = [0u8; READ_BYTES];
        let count = output.pipe.as_mut().map_or(Ok(0), |pipe| pipe.read(&mut buffer));

        let log = &mut self.log;
        let feed = &mut self.feed;
        let stream = output.stream;
        let mut write = |line: &[u8]| write_line(log, feed, stream, line);
        match count {
            Ok(count) if count > 0 => {
                output.splitter.feed(&buffer[..count], write);
                self.flush_log();
                self.attached.write(stream, &buffer[..count]);
            }
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::Interrupted | io::ErrorKind::WouldBlock
                ) => {}
            _ => {
                output.splitter.finish(&mut write);
                output.pipe = None;
                self.flush_log();
            }
        }
    }

    /// Follows each read, so that no line waits for a later one.
    fn flush_log(&mut self) {
        if let Some(log) = &mut self.log {
            log.flush();
        }
    }

    fn accept(&mut self) {
        let Ok((client, _)) = self.listener.accept() else { return };
        if self.clients.len() < CLIENTS_MAX && client.set_nonblocking(true).is_ok() {
            self.clients.push(client);
        }
    }

    fn answer(&mut self, fd: i32) {
        let Some(at) = self.clients.iter().position(|c| c.as_raw_fd() == fd) else { return };
        let mut buffer = [0u8; 256];
        let (count, mut file) = match sys::receive_file(&self.clients[at], &mut buffer) {
            Ok((count, file)) if count > 0 => (count, file),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            _ => {
                self.clients.swap_remove(at);
                return;
            }
        };
        for line in String::from_utf8_lossy(&buffer[..count]).lines() {
            if let Some(wanted) = line.strip_prefix("attach ").and_then(Wanted::parse) {
                self.attached.add(self.clients.swap_remove(at), wanted);
                return;
            }
            if self.respond(at, line, file.take()).is_err() {
                self.clients.swap_remove(at);
                return;
            }
        }
    }

    /// Answers a request of the client at this index.
    fn respond(&mut self, at: usize, line: &str, file: Option<OwnedFd>) -> io::Result<()> {
        let mut client = &self.clients[at];
        if let (Some(key), Some(socket)) = (line.strip_prefix("hold "), file) {
            self.api_sockets.push((key.to_owned(), socket));
            return client.write_all(b"ok\n");
        }
        let wanted = line.strip_prefix("fetch ");
        match self.api_sockets.iter().find(|(key, _)| Some(key.as_str()) == wanted) {
            Some((_, socket)) => sys::send_file(client, "ok\n", socket),
            None => client.write_all(self.command(line).as_bytes()),
        }
    }

    fn command(&self, line: &str) -> String {
        match line.split_once(' ') {
            None if line == "status" => format!("running {}\n", self.pid),
            Some(("kill", number)) => {
                let signal = number.parse().unwrap_or(-1);
                match send_signal(self.pid, signal) {
                    Ok(()) => "ok\n".to_owned(),
                    Err(errno) => format!("err {}\n", errno as i32),
                }
            }
            Some(("resize", size)) => match self.resize(size) {
                Ok(()) => "ok\n".to_owned(),
                Err(error) => format!("err {}\n", error.raw_os_error().unwrap_or(libc::EINVAL)),
            },
            _ => format!("err {}\n", nix::errno::Errno::EINVAL as i32),
        }
    }

    fn resize(&self, size: &str) -> io::Result<()> {
        let invalid = || io::Error::from_raw_os_error(libc::EINVAL);
        let (rows, columns) = size.split_once(' ').ok_or_else(invalid)?;
        let read = |text: &str| text.parse::<u16>().map_err(|_| invalid());
        let terminal = self.outputs[0].pipe.as_ref().filter(|_| self.config.tty);
        sys::resize(terminal.ok_or_else(invalid)?, read(rows)?, read(columns)?)
    }

    /// Reaps dead children; returns the exit code once the container's init is among them.
    fn reap(&self) -> Option<i32> {
        let mut ended = None;
        loop {
            let (pid, code) = match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::Exited(pid, code)) => (pid, code),
                Ok(WaitStatus::Signaled(pid, signal, _)) => (pid, 128 + signal as i32),
                Ok(WaitStatus::StillAlive) => return ended,
                // Without children, the init must have been lost.
                Err(nix::errno::Errno::ECHILD) => return ended.or(Some(255)),
                Ok(_) | Err(_) => continue,
            };
            if pid == self.pid {
                ended = Some(code);
            }
        }
    }

    fn drain(&mut self) {
        let deadline = Instant::now() + DRAIN_MAX;
        while self.outputs.iter().any(|o| o.pipe.is_some())
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            self.wait_and_handle(PollTimeout::try_from(left).unwrap_or(PollTimeout::ZERO));
        }
        let Self { outputs, log, feed, .. } = self;
        for output in outputs {
            let stream = output.stream;
            output.splitter.finish(|line| write_line(log, feed, stream, line));
            output.pipe = None;
        }
        self.flush_log();
    }

    fn finish(&mut self, exit_code: i32) {
        self.report_lost_lines();
        let oom_killed = self.config.oom_path.as_deref().is_some_and(|path| oom_kills(path) > 0);
        let record = ExitRecord {
            version: 1,
            pid: self.pid.as_raw(),
            exit_code,
            finished_at_nanos: timestamp::now_nanos(),
            oom_killed,
            lost_log_lines: self.log.as_ref().map_or(0, JsonLog::lost_lines),
            stopped_by_shutdown: self.termination.has_begun(),
        };
        let Ok(text) = serde_json::to_string(&record) else { return };
        let _ = record_file::replace(&self.config.exit_path, text.as_bytes(), false);
        let _ = fs::remove_file(SOCKET_FILE);
        self.accept(); // clients that have just connected get the line too
        let line = format!("exit {text}\n");
        for client in &mut self.clients {
            let _ = client.write_all(line.as_bytes());
        }
        // A daemon flushes the exit code in its own record, so it does not wait for this.
        let _ = record_file::flush(&self.config.exit_path);
    }
}

#[derive(Clone, Copy)]
enum Source {
    Signal,
    Listener,
    Feed,
    Output(usize),
    Client(i32),
    Attached(i32, PollFlags),
}

fn write_line(log: &mut Option<JsonLog>, feed: &mut Option<LogFeed>, stream: Stream, line: &[u8]) {
    let nanos = timestamp::now_nanos();
    if let Some(log) = log {
        log.push(stream, line, nanos);
    }
    if let Some(feed) = feed {
        feed.push(stream, line, nanos);
    }
}

fn open_log(path: &Path, config: &ShimConfig) -> Option<JsonLog> {
    let mut log = JsonLog::open(path, config.log_size_bytes_max, config.log_files_max).ok()?;
    log.attributes.clone_from(&config.log_attributes);
    log.compresses = config.log_compress;
    log.inherit_lost(config.lost_log_lines);
    Some(log)
}

/// A service manager that stops the daemon kills everything in its cgroup, so shims have their own.
pub(super) fn enter_shim_cgroups(cgroups: &[std::path::PathBuf]) {
    for cgroup in cgroups {
        let _ = fs::create_dir_all(cgroup);
        let _ = fs::write(cgroup.join("cgroup.procs"), "0");
    }
}

/// Protects this process from the OOM killer, since a container depends on it.
pub(super) fn evade_oom_killer() {
    let _ = fs::write("/proc/self/oom_score_adj", OOM_SCORE);
}

fn send_signal(pid: Pid, signal: i32) -> nix::Result<()> {
    match Signal::try_from(signal) {
        Ok(signal) => kill(pid, signal),
        Err(_) => super::sys::kill_raw(pid.as_raw(), signal),
    }
}

/// Reads `oom_kill <n>` from cgroup v1's memory.oom_control or v2's memory.events.
fn oom_kills(path: &Path) -> u64 {
    let text = fs::read_to_string(path).unwrap_or_default();
    let count = text.lines().find_map(|line| line.strip_prefix("oom_kill "));
    count.and_then(|n| n.trim().parse().ok()).unwrap_or(0)
}

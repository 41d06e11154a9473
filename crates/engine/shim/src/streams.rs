//! The standard streams of a container's processes: pipes, or a terminal that the runtime hands over.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::Path;

use libc::{S_IFIFO, S_IFMT};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::stat::{FileStat, fstat, makedev};
use swarm_files::root::Root;

use super::bundle::ShimConfig;
use super::failure::{Failure, internal};
use super::sys;

/// The socket in the bundle through which a runtime hands over the container's terminal (as `runc --console-socket`).
pub(super) const CONSOLE_SOCKET: &str = "console.sock";
/// A running container: its init's PID and our ends of its streams.
pub(super) struct Launched {
    /// The PID of the container's init.
    pub pid: i32,
    /// The read end of its standard output, or its terminal.
    pub stdout: OwnedFd,
    /// The read end of its standard error; none with a terminal.
    pub stderr: Option<OwnedFd>,
    /// The write end of its standard input; none with a terminal or if the input is empty.
    pub stdin: Option<OwnedFd>,
    /// The socket to its logger, if it has one.
    pub logger: Option<OwnedFd>,
}

/// The standard streams of a process before it starts.
pub(super) enum Streams {
    Pipes(Pipes),
    /// The socket through which the runtime hands over the terminal.
    Terminal(UnixListener),
}

impl Streams {
    pub(super) fn open(config: &ShimConfig) -> Result<Self, Failure> {
        if config.tty {
            let console = UnixListener::bind(CONSOLE_SOCKET);
            return console.map(Self::Terminal).map_err(|e| internal(CONSOLE_SOCKET, e));
        }
        Pipes::open(config.open_stdin).map(Self::Pipes)
    }
}

/// Pipes, each with its read end first. An empty input has no write end.
pub(super) struct Pipes {
    pub(super) stdin: (OwnedFd, Option<OwnedFd>),
    pub(super) stdout: (OwnedFd, OwnedFd),
    pub(super) stderr: (OwnedFd, OwnedFd),
}

impl Pipes {
    pub(super) fn open(has_stdin: bool) -> Result<Self, Failure> {
        let stdin = if has_stdin {
            let (read, write) = pipe()?;
            (read, Some(write))
        } else {
            let null = File::open("/dev/null").map_err(|e| internal("/dev/null", e))?;
            (null.into(), None)
        };
        Ok(Self { stdin, stdout: pipe()?, stderr: pipe()? })
    }

    /// The process's standard streams, and our ends of them.
    pub(super) fn split(self) -> ([OwnedFd; 3], OurEnds) {
        let Self { stdin, stdout, stderr } = self;
        let ours = OurEnds { stdout: stdout.0, stderr: Some(stderr.0), stdin: stdin.1 };
        ([stdin.0, stdout.1, stderr.1], ours)
    }
}

/// Our ends of a process's streams.
pub(super) struct OurEnds {
    stdout: OwnedFd,
    stderr: Option<OwnedFd>,
    stdin: Option<OwnedFd>,
}

impl OurEnds {
    pub(super) fn terminal(terminal: OwnedFd) -> Self {
        Self { stdout: terminal, stderr: None, stdin: None }
    }

    pub(super) fn launched(self, pid: i32) -> Launched {
        let Self { stdout, stderr, stdin } = self;
        Launched { pid, stdout, stderr, stdin, logger: None }
    }
}

/// Where we get our ends of the streams of a process that an external runtime starts.
pub(super) enum Output {
    Pipes(Option<OwnedFd>, OwnedFd, OwnedFd),
    Terminal(UnixListener),
}

impl Output {
    pub(super) fn launched(self, pid: i32) -> Result<Launched, Failure> {
        match self {
            Self::Pipes(stdin, stdout, stderr) => {
                Ok(Launched { pid, stdout, stderr: Some(stderr), stdin, logger: None })
            }
            Self::Terminal(console) => {
                let terminal =
                    sys::receive_fd(&console).map_err(|e| internal(CONSOLE_SOCKET, e))?;
                Ok(OurEnds::terminal(terminal).launched(pid))
            }
        }
    }
}

/// The standard streams of a process that has this terminal.
pub(super) fn of_terminal(terminal: OwnedFd) -> Result<[OwnedFd; 3], Failure> {
    let copy = || terminal.try_clone().map_err(|e| internal("terminal", e));
    Ok([copy()?, copy()?, terminal])
}

/// Begins a session, and makes the streams this process's standard streams.
pub(super) fn take(streams: &[OwnedFd; 3], tty: bool) -> io::Result<()> {
    nix::unistd::setsid()?;
    let [stdin, stdout, stderr] = streams;
    if tty {
        sys::take_terminal(stdin)?;
    }
    nix::unistd::dup2_stdin(stdin)?;
    nix::unistd::dup2_stdout(stdout)?;
    nix::unistd::dup2_stderr(stderr)?;
    Ok(())
}

/// Makes this process's user the owner of its standard streams. Opening `/dev/stdout` opens the pipe or terminal anew,
/// which only its owner may do, and servers open their logs that way.
pub(super) fn take_ownership() {
    let user = nix::unistd::geteuid();
    for stream in [io::stdin().as_fd(), io::stdout().as_fd(), io::stderr().as_fd()] {
        let is_pipe = fstat(stream).is_ok_and(|status| status.st_mode & S_IFMT == S_IFIFO);
        // Anything else is shared with the host, such as its /dev/null.
        if is_pipe || stream.is_terminal() {
            // If this fails, the program can still use the open streams.
            let _ = nix::unistd::fchown(stream, Some(user), None);
        }
    }
}

pub(super) fn pipe() -> Result<(OwnedFd, OwnedFd), Failure> {
    let made = nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC);
    made.map_err(|e| internal("pipe", e.into()))
}

/// Replaces the host's `/dev/null` as the input of a process that has joined a container, whose root could change its
/// mode and owner. If the container has no such device, the input becomes an empty pipe.
pub(super) fn replace_null_input() -> io::Result<()> {
    let is_null = |file: BorrowedFd<'_>| {
        let kind = |status: FileStat| (status.st_mode & S_IFMT, status.st_rdev);
        fstat(file).map(kind) == Ok((libc::S_IFCHR, makedev(1, 3)))
    };
    if !is_null(io::stdin().as_fd()) {
        return Ok(());
    }
    let flags = OFlag::O_RDONLY | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
    let own = Root::open(Path::new("/"))?.open_in(Path::new("/dev/null"), flags);
    let input = match own.ok().filter(|own| is_null(own.as_fd())) {
        Some(own) => fcntl(&own, FcntlArg::F_SETFL(OFlag::empty())).map(|_| own)?,
        None => io::pipe()?.0.into(),
    };
    Ok(nix::unistd::dup2_stdin(input)?)
}

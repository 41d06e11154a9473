//! The daemon's side of a shim: sends it requests, and receives the container's exit.
//!
//! An open connection means that the shim is alive. When it closes, the exit record on disk says how the container
//! ended. If there is no record, the shim itself was lost.
//!
//! The launch is an exception. Until its start, the container's first process has a copy of the shim's socket, and it
//! waits for ever if the shim dies. So a daemon that adopts a shim watches its process until it has answered.

use std::io::{self, BufRead as _, Write as _};
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_shim::{ExitRecord, SOCKET_FILE, receive_file, send_file};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Mutex, mpsc};

/// How many answers are buffered. Requests are made one at a time.
const ANSWERS_MAX: usize = 4;
/// Answers are short, and each running container has such a buffer.
const READ_BYTES: usize = 256;
/// How often the daemon checks that a shim which has not answered yet still exists.
const LIFE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A shim answers at once, unless a signal has stopped it or it waits for a stuck disk.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// How long a shim may take to pass a socket. One that was stopped by a signal must not block the daemon's start.
const PASSING_MAX: Duration = Duration::from_secs(15);

/// A connection to a running shim.
#[derive(Debug, Clone)]
pub(crate) struct ShimClient {
    exchange: Arc<Mutex<Exchange>>,
    /// The shim's own process, if the daemon's PID namespace has it.
    process: Option<i32>,
}

#[derive(Debug)]
struct Exchange {
    requests: OwnedWriteHalf,
    answers: mpsc::Receiver<String>,
    /// The caller of the last request has stopped waiting, so the next answer is not for the next request.
    is_answer_due: bool,
}

impl Exchange {
    async fn ask(&mut self, request: &str) -> io::Result<String> {
        if self.is_answer_due {
            self.answer().await?;
        }
        self.requests.write_all(request.as_bytes()).await?;
        self.is_answer_due = true;
        self.answer().await
    }

    async fn answer(&mut self) -> io::Result<String> {
        let answer = self.answers.recv().await;
        self.is_answer_due = false;
        answer.ok_or_else(|| io::Error::new(io::ErrorKind::BrokenPipe, "the container ended"))
    }
}

/// Resolves when the shim closes its socket.
pub(crate) struct ShimEnd {
    lines: BufReader<OwnedReadHalf>,
    answers: mpsc::Sender<String>,
}

impl ShimClient {
    /// Connects to the shim of a bundle.
    pub(crate) async fn connect(bundle: &Path) -> io::Result<(Self, ShimEnd)> {
        let connection = connect(bundle).await?;
        let process = connection.peer_cred()?.pid().filter(|pid| *pid > 0);
        let (read, requests) = connection.into_split();
        let (sender, answers) = mpsc::channel(ANSWERS_MAX);
        let exchange = Arc::new(Mutex::new(Exchange { requests, answers, is_answer_due: false }));
        let lines = BufReader::with_capacity(READ_BYTES, read);
        Ok((Self { exchange, process }, ShimEnd { lines, answers: sender }))
    }

    /// Sends a signal to the container's init process.
    pub(crate) async fn kill(&self, signal: i32) -> io::Result<()> {
        check(&self.ask(&format!("kill {signal}\n")).await?)
    }

    /// Sets the size of the container's terminal.
    pub(crate) async fn resize(&self, rows: u16, columns: u16) -> io::Result<()> {
        check(&self.ask(&format!("resize {rows} {columns}\n")).await?)
    }

    /// Asks for the PID of the container's init process. A shim answers once its launch is complete.
    pub(crate) async fn status(&self) -> io::Result<i32> {
        let answer = tokio::select! {
            answer = self.ask("status\n") => answer?,
            () = self.process_ended() => return Err(io::Error::other("the shim was lost")),
        };
        let pid = answer.strip_prefix("running ").and_then(|pid| pid.parse().ok());
        pid.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, answer))
    }

    /// Kills the shim itself. Its container then counts as lost.
    pub(crate) fn abandon(&self) {
        if let Some(process) = self.process {
            let _ = kill(Pid::from_raw(process), Signal::SIGKILL);
        }
    }

    async fn process_ended(&self) {
        let Some(process) = self.process else { return std::future::pending().await };
        loop {
            tokio::time::sleep(LIFE_CHECK_INTERVAL).await;
            // A zombie has no executable either.
            let executable = std::fs::read_link(format!("/proc/{process}/exe"));
            if executable.is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                return;
            }
        }
    }

    async fn ask(&self, request: &str) -> io::Result<String> {
        in_time(async { self.exchange.lock().await.ask(request).await }).await
    }
}

async fn in_time<T>(answer: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let silent =
        |_| io::Error::new(io::ErrorKind::TimedOut, "the container's shim does not answer");
    tokio::time::timeout(ANSWER_MAX, answer).await.map_err(silent)?
}

/// Whether a request has failed because the shim exists but does not answer.
pub(crate) fn is_silence(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::TimedOut
}

async fn connect(bundle: &Path) -> io::Result<UnixStream> {
    let directory = std::fs::File::open(bundle)?;
    UnixStream::connect(socket_path(&directory)).await
}

fn connect_blocking(bundle: &Path) -> io::Result<std::os::unix::net::UnixStream> {
    let directory = std::fs::File::open(bundle)?;
    let connection = std::os::unix::net::UnixStream::connect(socket_path(&directory))?;
    connection.set_read_timeout(Some(PASSING_MAX))?;
    Ok(connection)
}

/// The path of a socket has at most 107 bytes. A path through the bundle's descriptor is always short enough.
fn socket_path(bundle: &std::fs::File) -> String {
    format!("/proc/self/fd/{}/{SOCKET_FILE}", bundle.as_raw_fd())
}

/// Makes a shim hold a socket under this key for as long as it lives. Blocks.
pub(crate) fn give_socket(bundle: &Path, key: &str, socket: BorrowedFd<'_>) -> io::Result<()> {
    let connection = connect_blocking(bundle)?;
    send_file(&connection, &format!("hold {key}\n"), socket)?;
    let mut answer = String::new();
    io::BufReader::new(connection).read_line(&mut answer)?;
    check(&answer)
}

/// Gets a copy of the socket that a shim holds under this key. Blocks.
pub(crate) fn fetch_socket(bundle: &Path, key: &str) -> io::Result<OwnedFd> {
    let mut connection = connect_blocking(bundle)?;
    connection.write_all(format!("fetch {key}\n").as_bytes())?;
    let (_, socket) = receive_file(&connection, &mut [0; 16])?;
    socket.ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Fails if the answer reports an error.
fn check(answer: &str) -> io::Result<()> {
    match answer.strip_prefix("err ").and_then(|errno| errno.trim_end().parse().ok()) {
        None => Ok(()),
        Some(errno) => Err(io::Error::from_raw_os_error(errno)),
    }
}

/// Opens a separate connection for this request, and returns it once the shim has accepted the request.
pub(crate) async fn connect_with_request(bundle: &Path, request: &str) -> io::Result<UnixStream> {
    let mut connection = connect(bundle).await?;
    connection.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    // Whatever follows the newline is not part of the answer.
    while !answer.ends_with('\n') {
        answer.push(char::from(in_time(connection.read_u8()).await?));
    }
    check(&answer).map(|()| connection)
}

impl ShimEnd {
    /// Passes answers on until the shim is gone. Returns the container's exit record if the shim sent one.
    pub(crate) async fn wait(mut self) -> Option<ExitRecord> {
        let mut line = String::new();
        loop {
            line.clear();
            match self.lines.read_line(&mut line).await {
                Ok(count) if count > 0 => {}
                _ => return None,
            }
            if let Some(record) = line.strip_prefix("exit ") {
                return serde_json::from_str(record).ok();
            }
            // The client may be gone.
            let _ = self.answers.try_send(line.trim_end().to_owned());
        }
    }
}

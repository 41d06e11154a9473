//! The whole application on this machine: two front ends with a Redis each, a worker, Postgres and the results page.
//!
//! Each part has its own loopback address, so that ports don't conflict.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, geteuid};
use swarm_testkit::{require, require_command, wait_until};
use tempfile::TempDir;

/// The default time limit, long enough for a slow machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// The user `nobody`, because Postgres refuses to run as root.
const NOBODY: u32 = 65534;
/// The password of the walk-through.
const PASSWORD: &str = "pg8675309";

/// Whether Redis and Postgres are installed.
#[must_use]
pub(crate) fn can_run() -> bool {
    require_command("redis-server")
        && require(postgres_directory().is_some(), "needs Postgres: install the package postgresql")
}

/// The number of stacks that this process has started.
static STACKS: AtomicU8 = AtomicU8::new(0);

/// One process of the application.
pub(crate) struct Part {
    name: &'static str,
    command: Command,
    child: Child,
    listens: Option<SocketAddr>,
}

/// The application. Dropping it kills all its processes.
pub(crate) struct Stack {
    directory: TempDir,
    network: [u8; 3],
    parts: Vec<Part>,
}

impl Stack {
    /// Starts all parts, and waits until they listen.
    pub(crate) fn start() -> Self {
        let process = std::process::id().to_be_bytes();
        let number = STACKS.fetch_add(1, Ordering::Relaxed);
        let network = [process[2] | 1, process[3], number * 16];
        let directory = tempfile::tempdir().expect("make a directory");
        let open = fs::Permissions::from_mode(0o755);
        fs::set_permissions(directory.path(), open).expect("open the directory");
        let mut stack = Self { directory, network, parts: Vec::new() };
        stack.add_postgres();
        for number in 1..=2 {
            stack.add_redis(number);
            stack.add_front_end(number);
        }
        stack.add_worker();
        stack.add_results();
        stack
    }

    /// Returns the URL of Postgres.
    pub(crate) fn postgres(&self) -> String {
        format!("postgres://postgres:{PASSWORD}@{}/postgres", self.address(9, 5432))
    }

    /// Returns the URL of a Redis.
    pub(crate) fn redis(&self, number: u8) -> String {
        format!("redis://{}", self.redis_address(number))
    }

    /// Returns the address of a front end.
    pub(crate) fn front_end(&self, number: u8) -> SocketAddr {
        self.address(2 + number, 8080)
    }

    /// Returns the address of the results page.
    pub(crate) fn results(&self) -> SocketAddr {
        self.address(8, 8080)
    }

    /// Kills a part, as in a power failure.
    pub(crate) fn kill(&mut self, name: &str) {
        self.part(name).kill();
    }

    /// Restarts a part that was killed, like a restart policy, and waits until it listens.
    pub(crate) fn restart(&mut self, name: &str) {
        self.part(name).run();
    }

    fn part(&mut self, name: &str) -> &mut Part {
        let part = self.parts.iter_mut().find(|part| part.name == name);
        part.unwrap_or_else(|| panic!("no part {name}"))
    }

    fn address(&self, part: u8, port: u16) -> SocketAddr {
        let [second, third, offset] = self.network;
        (Ipv4Addr::new(127, second, third, offset + part), port).into()
    }

    fn redis_address(&self, number: u8) -> SocketAddr {
        self.address(number, 6379)
    }

    fn own_directory(&self, name: &str) -> PathBuf {
        let directory = self.directory.path().join(name);
        fs::create_dir(&directory).expect("make a directory");
        directory
    }

    fn add(&mut self, name: &'static str, mut command: Command, listens: Option<SocketAddr>) {
        command.stdin(Stdio::null()).stdout(Stdio::null()).process_group(0);
        let log = self.directory.path().join(format!("{name}.log"));
        command.stderr(fs::File::create(log).expect("make a log"));
        let child = command.spawn().unwrap_or_else(|error| panic!("start {name}: {error}"));
        let mut part = Part { name, command, child, listens };
        part.await_listening();
        self.parts.push(part);
    }

    fn add_redis(&mut self, number: u8) {
        let name = ["redis01", "redis02"][usize::from(number) - 1];
        let address = self.redis_address(number);
        let directory = self.own_directory(name);
        let mut command = Command::new("redis-server");
        command.args(["--bind", &address.ip().to_string(), "--dir"]).arg(directory);
        command.args(["--appendonly", "yes", "--appendfsync", "always", "--save", ""]);
        self.add(name, command, Some(address));
    }

    fn add_front_end(&mut self, number: u8) {
        let name = ["frontend01", "frontend02"][usize::from(number) - 1];
        let address = self.front_end(number);
        let mut command = Command::new(env!("CARGO_BIN_EXE_vote"));
        command.env("WEB_VOTE_NUMBER", format!("{number:02}"));
        command.env("REDIS_URL", self.redis(number)).env("LISTEN", address.to_string());
        self.add(name, command, Some(address));
    }

    fn add_worker(&mut self) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_worker"));
        let queues = [self.redis(1), self.redis(2)].join(",");
        command.env("REDIS_URLS", queues).env("POSTGRES_URL", self.postgres());
        self.add("worker01", command, None);
    }

    fn add_results(&mut self) {
        let address = self.results();
        let mut command = Command::new(env!("CARGO_BIN_EXE_result"));
        command.env("POSTGRES_URL", self.postgres()).env("LISTEN", address.to_string());
        self.add("results-app", command, Some(address));
    }

    fn add_postgres(&mut self) {
        let directory = self.own_directory("pg");
        let data = directory.join("data");
        let password = directory.join("password");
        fs::write(&password, PASSWORD).expect("write the password");
        let programs = postgres_directory().expect("Postgres is there");
        for path in [&directory, &password] {
            if geteuid().is_root() {
                chown(path, Some(NOBODY), Some(NOBODY)).expect("change the owner");
            }
        }
        let mut make = unprivileged(&programs.join("initdb"));
        make.args([
            "--username",
            "postgres",
            "--auth",
            "scram-sha-256",
            "--no-locale",
            "--no-sync",
        ]);
        make.arg("--pwfile").arg(&password).arg("--pgdata").arg(&data);
        let made = make.output().expect("run initdb");
        assert!(made.status.success(), "initdb: {}", String::from_utf8_lossy(&made.stderr));
        let address = self.address(9, 5432);
        let mut command = unprivileged(&programs.join("postgres"));
        command
            .arg("-D")
            .arg(&data)
            .args(["-h", &address.ip().to_string()])
            .arg("-k")
            .arg(&directory);
        self.add("pg", command, Some(address));
    }
}

impl Part {
    fn run(&mut self) {
        self.child = self.command.spawn().expect("start it again");
        self.await_listening();
    }

    /// Waits until the part listens. Postgres may exit while resources of its killed predecessor exist; then it is
    /// started again.
    fn await_listening(&mut self) {
        let Some(address) = self.listens else { return };
        wait_until(PATIENCE, &format!("{} to listen", self.name), || {
            if self.child.try_wait().expect("check the process").is_some() {
                self.child = self.command.spawn().expect("start it again");
            }
            TcpStream::connect(address).ok().map(drop)
        });
    }

    /// Kills the part with all processes that it started.
    fn kill(&mut self) {
        let group = i32::try_from(self.child.id()).expect("the kernel's process IDs fit");
        let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
        let _ = self.child.wait();
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A server's answer.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Answer {
    /// Returns the value of a header.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| {
            let (known, value) = line.split_once(": ")?;
            known.eq_ignore_ascii_case(name).then_some(value)
        })
    }
}

/// Sends a request on a new connection and returns the answer. `head` has no trailing line break.
pub(crate) fn ask(address: SocketAddr, head: &str, body: &str) -> Answer {
    let mut stream = open(address, head, body);
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("read an answer");
    let (head, body) = text.split_once("\r\n\r\n").expect("an answer with a head");
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Answer { status: status.expect("a status"), head: head.into(), body: body.into() }
}

/// Sends a request whose answer is read by the caller.
pub(crate) fn open(address: SocketAddr, head: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("connect");
    stream.set_read_timeout(Some(PATIENCE)).expect("set a timeout");
    let length = body.len();
    let (line, headers) = head.split_once('\n').unwrap_or((head, ""));
    let mut request = format!("{line} HTTP/1.0\r\nHost: votingapp.local\r\n");
    request.extend(headers.lines().map(|header| format!("{header}\r\n")));
    request.push_str(&format!("Content-Length: {length}\r\n\r\n{body}"));
    stream.write_all(request.as_bytes()).expect("send a request");
    stream
}

/// Returns a command that does not run as root.
fn unprivileged(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir("/");
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

/// Returns the directory of Postgres's programs. Debian keeps them outside the PATH, in a directory per version.
fn postgres_directory() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let debian = versions.map(|version| version.path().join("bin"));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let usual: Vec<PathBuf> = std::env::split_paths(&path).collect();
    debian.chain(usual).find(|directory| directory.join("initdb").is_file())
}

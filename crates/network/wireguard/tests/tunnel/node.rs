//! A node: a namespace, and the supervisor of a process that runs this executable.

use super::*;

pub(super) struct Node {
    pub(super) directory: TempDir,
    pub(super) config: Config,
    pub(super) supervisor: Supervisor,
    /// The process that was launched last.
    pub(super) pid: Arc<AtomicI32>,
    socket: UdpSocket,
}

impl Node {
    pub(super) fn new(number: u8, preference: Preference) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let config = Config {
            netns: directory.path().join("netns"),
            address: format!("10.9.0.{number}/16").parse().expect("an address"),
            mtu: 1420,
            port: 7000 + u16::from(number),
            source: None,
            private_key: PrivateKey::load_or_create(directory.path().join("key")).expect("a key"),
            peers: Vec::new(),
        };
        netns::create(&config.netns).expect("a namespace");
        let socket = netns::run_in(&config.netns, || UdpSocket::bind("0.0.0.0:9"));
        let pid = Arc::default();
        let supervisor = supervise(directory.path(), &pid, preference);
        Self { directory, config, supervisor, pid, socket: socket.expect("enter").expect("bind") }
    }

    pub(super) fn address(&self) -> Ipv4Addr {
        self.config.address.addr()
    }

    pub(super) fn at(&self, endpoint: impl Into<SocketAddr>) -> Peer {
        let public_key = self.config.private_key.public_key();
        Peer { public_key, endpoint: endpoint.into(), address: self.address(), nat: None }
    }

    pub(super) async fn configure(&self) {
        self.supervisor.configure(self.config.clone()).await.expect("configure");
    }

    pub(super) fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        netns::run_in(&self.config.netns, work).expect("enter")
    }

    pub(super) fn device_index(&self) -> Option<u32> {
        self.inside(|| nix::net::if_::if_nametoindex(DEVICE).ok())
    }

    pub(super) fn pid(&self) -> Pid {
        Pid::from_raw(self.pid.load(Ordering::SeqCst))
    }

    pub(super) fn receives(&self, within: Duration) -> bool {
        let mut buffer = [0; 100];
        self.socket.set_read_timeout(Some(within)).expect("a timeout");
        self.socket.recv(&mut buffer).is_ok_and(|length| &buffer[..length] == PLAINTEXT)
    }

    pub(super) fn reaches(&self, other: &Self, within: Duration) -> bool {
        self.socket.send_to(PLAINTEXT, (other.address(), 9)).is_ok() && other.receives(within)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = netns::remove(&self.config.netns);
    }
}

pub(super) fn this_test(name: &str, role: &str) -> Vec<String> {
    let executable = std::env::current_exe().expect("this test").display().to_string();
    vec![format!("{ROLE}={role}"), executable, name.into(), "--nocapture".into()]
}

pub(super) fn supervise(
    directory: &Path,
    pid: &Arc<AtomicI32>,
    preference: Preference,
) -> Supervisor {
    let pid = pid.clone();
    let launch = move |socket| {
        let mut command = tokio::process::Command::new("env");
        let child = command
            .args(this_test("two_nodes", &format!("{preference:?}")))
            .stdin(socket)
            .stdout(Stdio::null())
            .spawn()?;
        pid.store(child.id().expect("a PID") as i32, Ordering::SeqCst);
        Ok(child)
    };
    Supervisor::start(directory.join("run"), Box::new(launch))
}

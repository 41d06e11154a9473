//! The image of the server `probe` (see `src/bin/probe.rs`), and its clients.
//!
//! A client is a [`Place`]: the network namespace of a host or a container, in which the test opens sockets.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_e2e::{PATIENCE, can_run};
use swarm_network::netns;
use swarm_testkit::{Cluster, Conditions, Engine, Host, program_image_tar, wait_until};

/// Busybox and the command `probe`.
pub(crate) const IMAGE: &str = "probe:latest";

/// How long a client waits by default. Long enough for a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(10);
/// No client gives up sooner if `ROUGH` is set. TCP repeats a lost SYN after one second, and after three at the latest.
const ROUGH_TIMEOUT_MIN: Duration = Duration::from_secs(4);
/// With 2% loss on each of four hops, about one exchange in 30,000 fails despite these repeats.
const LOSSY_REPEATS_MAX: usize = 3;
const RESOLVER: (Ipv4Addr, u16) = (Ipv4Addr::new(127, 0, 0, 11), 53);
const DATAGRAM_MAX: usize = 65_535;

/// Returns [`IMAGE`] as an archive for `docker load`.
pub(crate) fn image_tar() -> Vec<u8> {
    program_image_tar(IMAGE, Path::new(env!("CARGO_BIN_EXE_probe")))
}

/// Starts a swarm with [`IMAGE`] on every node. The managers come first.
pub(crate) fn swarm(managers: usize, workers: usize) -> Cluster {
    let cluster = Cluster::swarm_of(managers, workers);
    cluster.load(&image_tar());
    cluster
}

/// What the probe reports about a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Answer {
    /// The server's host name.
    pub(crate) host: String,
    /// The client's address, as the server sees it.
    pub(crate) client: SocketAddr,
    /// The number of bytes that the server received, without the end of a line.
    pub(crate) size: usize,
}

impl Answer {
    fn parse(line: &[u8]) -> io::Result<Self> {
        let line = String::from_utf8_lossy(line);
        let mut words = line.split_whitespace();
        let mut parse = || {
            let host = words.next()?.to_owned();
            Some(Self {
                host,
                client: words.next()?.parse().ok()?,
                size: words.next()?.parse().ok()?,
            })
        };
        parse().ok_or_else(|| io::Error::other(format!("not an answer of the probe: {line:?}")))
    }
}

/// A network namespace from which clients call.
#[derive(Debug, Clone)]
pub(crate) struct Place {
    netns: PathBuf,
    timeout: Duration,
}

impl Place {
    pub(crate) fn host(host: &Host) -> Self {
        Self { netns: host.netns(), timeout: TIMEOUT }
    }

    /// The namespace of a running container, given by name or ID.
    pub(crate) fn container(engine: &(impl Engine + ?Sized), container: &str) -> Self {
        let pid = engine.inspect(container, "{{.State.Pid}}");
        Self { netns: format!("/proc/{pid}/ns/net").into(), timeout: TIMEOUT }
    }

    /// The same place, with another time limit for connecting and for each answer.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        let least = Conditions::from_environment().map_or(Duration::ZERO, |_| ROUGH_TIMEOUT_MIN);
        Self { netns: self.netns.clone(), timeout: timeout.max(least) }
    }

    /// Runs a function on a thread in the namespace. Sockets that it opens stay in the namespace.
    pub(crate) fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        netns::run_in(&self.netns, work).expect("enter a network namespace")
    }

    /// Opens a TCP connection.
    pub(crate) fn connect(&self, to: impl Into<SocketAddr>) -> io::Result<Connection> {
        let to = to.into();
        let stream = self.enter(|| TcpStream::connect_timeout(&to, self.timeout))?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        Ok(Connection(stream))
    }

    /// Makes one request on a new TCP connection.
    pub(crate) fn ask(&self, to: impl Into<SocketAddr>) -> io::Result<Answer> {
        self.connect(to)?.ask(1)
    }

    /// Asks until the address answers, for example while a server starts.
    #[track_caller]
    pub(crate) fn await_answer(&self, to: impl Into<SocketAddr>) -> Answer {
        let to = to.into();
        let hasty = self.with_timeout(Duration::from_secs(1));
        wait_until(PATIENCE, &format!("an answer from {to}"), || hasty.ask(to).ok())
    }

    /// Opens a connected UDP socket, which accepts answers from this address only.
    pub(crate) fn udp(&self, to: impl Into<SocketAddr>) -> io::Result<Datagrams> {
        let to = to.into();
        let any: IpAddr =
            if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = self.enter(|| UdpSocket::bind((any, 0)))?;
        socket.connect(to)?;
        socket.set_read_timeout(Some(self.timeout))?;
        Ok(Datagrams(socket))
    }

    /// Asks a container's resolver for a name's IPv4 addresses, once. Returns them sorted. NXDOMAIN is the error
    /// `NotFound`.
    pub(crate) fn resolve(&self, name: &str) -> io::Result<Vec<Ipv4Addr>> {
        let mut query = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            query.push(u8::try_from(label.len()).expect("a short label"));
            query.extend(label.bytes());
        }
        query.extend([0, 0, 1, 0, 1]);
        let reply = self.udp(RESOLVER)?.exchange(&query)?;
        match reply[3] & 0x0f {
            0 => {}
            3 => return Err(io::Error::new(io::ErrorKind::NotFound, format!("{name}: NXDOMAIN"))),
            code => return Err(io::Error::other(format!("{name}: response code {code}"))),
        }
        let mut rest = &reply[query.len()..];
        let mut addresses = Vec::new();
        for _ in 0..u16::from_be_bytes([reply[6], reply[7]]) {
            // A name ends with an empty label or a pointer. Type, class, TTL and length take ten bytes.
            while (1..0xc0).contains(&rest[0]) {
                rest = &rest[1 + usize::from(rest[0])..];
            }
            rest = &rest[if rest[0] == 0 { 1 } else { 2 }..];
            let (data, next) = rest[10..].split_at(u16::from_be_bytes([rest[8], rest[9]]).into());
            addresses.extend(<[u8; 4]>::try_from(data).map(Ipv4Addr::from));
            rest = next;
        }
        addresses.sort();
        Ok(addresses)
    }
}

/// A TCP connection to the probe.
#[derive(Debug)]
pub(crate) struct Connection(pub(crate) TcpStream);

impl Connection {
    /// Sends a line of `size` bytes.
    pub(crate) fn ask(&self, size: usize) -> io::Result<Answer> {
        let mut line = vec![b'x'; size];
        line.push(b'\n');
        (&self.0).write_all(&line)?;
        line.clear();
        BufReader::new(&self.0).read_until(b'\n', &mut line)?;
        Answer::parse(&line)
    }

    /// Requests `size` bytes, and fails unless all arrive.
    pub(crate) fn download(&self, size: usize) -> io::Result<()> {
        (&self.0).write_all(format!("send {size}\n").as_bytes())?;
        (&self.0).read_exact(&mut vec![0; size])
    }
}

/// A UDP socket that is connected to the probe.
#[derive(Debug)]
pub(crate) struct Datagrams(pub(crate) UdpSocket);

impl Datagrams {
    /// Sends one datagram of `size` bytes.
    pub(crate) fn ask(&self, size: usize) -> io::Result<Answer> {
        Answer::parse(&self.exchange(&vec![b'x'; size])?)
    }

    /// Requests one datagram of `size` bytes, and fails unless it arrives.
    pub(crate) fn download(&self, size: usize) -> io::Result<()> {
        match self.exchange(format!("send {size}").as_bytes())?.len() {
            received if received == size => Ok(()),
            received => Err(io::Error::other(format!("{received} bytes instead of {size}"))),
        }
    }

    /// Repeats a request that gets no answer, but only if the lab loses packets. Elsewhere a loss is a fault.
    fn exchange(&self, request: &[u8]) -> io::Result<Vec<u8>> {
        let is_lossy = Conditions::from_environment().is_some_and(|it| it.loss > 0.0);
        let repeats = if is_lossy { LOSSY_REPEATS_MAX } else { 0 };
        for _ in 0..repeats {
            match self.exchange_once(request) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
        self.exchange_once(request)
    }

    fn exchange_once(&self, request: &[u8]) -> io::Result<Vec<u8>> {
        self.0.send(request)?;
        let mut reply = vec![0; DATAGRAM_MAX];
        let size = self.0.recv(&mut reply)?;
        reply.truncate(size);
        Ok(reply)
    }
}

#[test]
fn the_probe_answers_and_stops_gracefully() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1, 0);
    let node = &cluster[0];
    node.docker(&["network", "create", "net"]).ok();
    let run = format!("run -d --name web -h web --network net {IMAGE} probe --tcp 80 --udp 80");
    node.docker_line(&run).ok();
    let server = (Place::container(node, "web").resolve("web").expect("an address")[0], 80);
    let client = Place::host(node.host());
    assert_eq!(client.await_answer(server).host, "web");
    node.docker(&["exec", "web", "probe", "--check", "80"]).ok();

    let idle = client.connect(server).expect("TCP");
    let udp = client.udp(server).expect("UDP");
    let answer = idle.ask(100_000).expect("an answer");
    assert_eq!((answer.client, answer.size), (idle.0.local_addr().expect("an address"), 100_000));
    idle.download(100_000).expect("a download");
    assert_eq!(udp.ask(3_000).expect("an answer").size, 3_000);
    udp.download(3_000).expect("a download");

    let accepted = client.connect(server).expect("TCP");
    node.docker(&["kill", "--signal", "TERM", "web"]).ok();
    wait_until(PATIENCE, "the port to close", || client.connect(server).err());
    accepted.ask(1).expect("an answer after SIGTERM");
    assert_eq!(node.docker(&["wait", "web"]).ok(), "0");
}

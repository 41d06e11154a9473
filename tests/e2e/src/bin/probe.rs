//! The server that the tests of networks run in containers.
//!
//! `probe [--ipv4] [--tcp PORT]... [--udp PORT]...` listens on all addresses. It answers each line or datagram with the
//! line `HOSTNAME CLIENT-ADDRESS:PORT SIZE`, or the request `send N` with N bytes. Connections stay open. On SIGTERM it
//! stops accepting, finishes the requests that it has, and exits.
//!
//! `probe --check PORT` is the health check: it succeeds if the port accepts a connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::SignalFd;

/// How long requests may take after SIGTERM. Less than the default grace period of a container.
const GRACE: Duration = Duration::from_secs(5);
const DATAGRAM_MAX: usize = 65_535;

/// Each request in progress holds a clone.
type Busy = Arc<()>;

fn main() -> io::Result<()> {
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGTERM);
    signals.thread_block()?;
    let signals = SignalFd::new(&signals)?;

    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [port] = ports(&arguments, "--check")?[..] {
        return TcpStream::connect((Ipv4Addr::LOCALHOST, port)).map(drop);
    }
    let is_ipv4_only = arguments.iter().any(|argument| argument == "--ipv4");
    // The first address that works is used, so a kernel without IPv6 gets IPv4.
    let addresses = |port: u16| {
        let both = [(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()];
        both.into_iter().skip(usize::from(is_ipv4_only)).collect::<Vec<SocketAddr>>()
    };
    let mut listeners = Vec::new();
    let mut sockets = Vec::new();
    // UDP comes first, so that a successful health check covers it.
    for port in ports(&arguments, "--udp")? {
        let socket = UdpSocket::bind(&addresses(port)[..])?;
        socket.set_nonblocking(true)?;
        sockets.push(socket);
    }
    for port in ports(&arguments, "--tcp")? {
        let listener = TcpListener::bind(&addresses(port)[..])?;
        listener.set_nonblocking(true)?;
        listeners.push(listener);
    }

    let busy = Busy::default();
    serve(&signals, &listeners, &sockets, &busy)?;
    drop((listeners, sockets));
    let deadline = Instant::now() + GRACE;
    while Arc::strong_count(&busy) > 1 && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

/// Returns the values of a flag that can be repeated.
fn ports(arguments: &[String], flag: &str) -> io::Result<Vec<u16>> {
    let values = arguments.windows(2).filter(|pair| pair[0] == flag);
    values.map(|pair| pair[1].parse().map_err(io::Error::other)).collect()
}

/// Serves until SIGTERM, including what the kernel has queued by then.
fn serve(
    signals: &SignalFd,
    listeners: &[TcpListener],
    sockets: &[UdpSocket],
    busy: &Busy,
) -> io::Result<()> {
    let mut buffer = vec![0; DATAGRAM_MAX];
    let files = [signals.as_fd()].into_iter();
    let files =
        files.chain(listeners.iter().map(AsFd::as_fd)).chain(sockets.iter().map(AsFd::as_fd));
    let mut files: Vec<PollFd> = files.map(|file| PollFd::new(file, PollFlags::POLLIN)).collect();
    loop {
        poll(&mut files, PollTimeout::NONE)?;
        for socket in sockets {
            while let Ok((size, client)) = socket.recv_from(&mut buffer) {
                let mut datagram = Vec::new();
                answer(&buffer[..size], client, &mut datagram)?;
                let _ = socket.send_to(&datagram, client);
            }
        }
        for listener in listeners {
            while let Ok((stream, client)) = listener.accept() {
                let busy = busy.clone();
                std::thread::spawn(move || converse(&stream, client, busy));
            }
        }
        if files[0].any() == Some(true) {
            return Ok(());
        }
    }
}

/// Answers the lines of a connection. It counts as busy until its first answer, and during each later request.
fn converse(mut stream: &TcpStream, client: SocketAddr, mut busy: Busy) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    let mut line = Vec::new();
    while reader.read_until(b'\n', &mut line)? > 0 {
        answer(line.trim_suffix(b"\n"), client, &mut stream)?;
        line.clear();
        let idle = Arc::downgrade(&busy);
        drop(busy);
        reader.fill_buf()?;
        let Some(again) = idle.upgrade() else { break };
        busy = again;
    }
    Ok(())
}

fn answer(request: &[u8], client: SocketAddr, to: &mut impl Write) -> io::Result<()> {
    let count = request.strip_prefix(b"send ").and_then(|count| str::from_utf8(count).ok());
    if let Some(count) = count.and_then(|count| count.trim().parse().ok()) {
        return io::copy(&mut io::repeat(b'x').take(count), to).map(drop);
    }
    let host = nix::unistd::gethostname()?;
    let client = SocketAddr::new(client.ip().to_canonical(), client.port());
    to.write_all(format!("{} {client} {}\n", host.to_string_lossy(), request.len()).as_bytes())
}

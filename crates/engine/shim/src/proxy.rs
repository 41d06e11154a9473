//! The process that serves a container's published ports on IPv6 (`swarm_network::proxy`), next to the container's
//! shim.
//!
//! Its daemon passes it the sockets over its standard input ([`send_sockets`]). After that, it depends on no daemon, like
//! the shim, and ends when the shim does.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use swarm_network::ports::parse_port;
use swarm_network::proxy::{OPEN_FILES_MAX, ProxiedPort, serve};

use super::bundle::{CONFIG_FILE, SOCKET_FILE, ShimConfig};
use super::{monitor, sys};

/// The text of the last message. The file that comes with it stays locked as long as the process lives.
const LOCK: &str = "lock";
/// The limit for an address, a port and a protocol.
const MESSAGE_BYTES_MAX: usize = 64;

/// Passes a proxy its ports, and the lock that shows that it is alive. Blocks until the proxy has read most of them.
pub fn send_sockets(channel: &OwnedFd, ports: &[ProxiedPort], lock: &File) -> io::Result<()> {
    for port in ports {
        let text = format!("{} {}/{}", port.to.ip(), port.to.port(), port.protocol);
        sys::send_file(channel, &text, &port.socket)?;
    }
    sys::send_file(channel, LOCK, lock)
}

fn take_over(channel: impl AsFd) -> io::Result<(Vec<ProxiedPort>, OwnedFd)> {
    let mut ports = Vec::new();
    loop {
        let mut text = [0; MESSAGE_BYTES_MAX];
        let (length, file) = sys::require_file(&channel, &mut text)?;
        let text = String::from_utf8_lossy(&text[..length]);
        if text == LOCK {
            return Ok((ports, file));
        }
        ports.push(parse(&text, file).ok_or(io::ErrorKind::InvalidData)?);
    }
}

/// Parses `172.17.0.2 80/tcp`.
fn parse(text: &str, socket: OwnedFd) -> Option<ProxiedPort> {
    let (address, port) = text.split_once(' ')?;
    let (port, protocol) = parse_port(port)?;
    Some(ProxiedPort { protocol, socket, to: SocketAddr::new(address.parse().ok()?, port) })
}

/// Runs the proxy of a bundle's container until the container ends.
pub(super) fn run(bundle: &str) -> i32 {
    match serve_bundle(Path::new(bundle)) {
        Ok(()) => 0,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{error}");
            1
        }
    }
}

fn serve_bundle(bundle: &Path) -> io::Result<()> {
    let _ = nix::unistd::setsid();
    sys::set_name(c"swarm-proxy");
    std::env::set_current_dir(bundle)?;
    let config: ShimConfig = serde_json::from_slice(&fs::read(CONFIG_FILE)?)?;
    monitor::enter_shim_cgroups(&config.shim_cgroups);
    monitor::evade_oom_killer();
    allow_open_files();
    let (ports, lock) = take_over(io::stdin())?;
    nix::unistd::dup2_stdin(File::open("/dev/null")?)?;
    // A container that has already ended has no shim.
    let Ok(container) = UnixStream::connect(SOCKET_FILE) else { return Ok(()) };
    // From here on, the process needs only its sockets.
    sys::limit_capabilities(0)?;
    swarm_base::memory::trim();
    let served = serve(ports, container);
    // The ports are free now.
    drop(lock);
    served
}

/// Allows as many open files as the proxy may need. If this process may not have that many, takes what it can get, and
/// fewer connections fit.
pub(super) fn allow_open_files() {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return };
    if soft < OPEN_FILES_MAX {
        let most = hard.max(OPEN_FILES_MAX);
        let _ = setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES_MAX, most)
            .or_else(|_| setrlimit(Resource::RLIMIT_NOFILE, hard.min(OPEN_FILES_MAX), hard));
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener, UdpSocket};

    use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};
    use swarm_network::Protocol;

    use super::*;

    #[test]
    fn ports_and_lock_arrive() {
        let pair = || {
            let kind = SockType::SeqPacket;
            socketpair(AddressFamily::Unix, kind, None, SockFlag::SOCK_CLOEXEC).expect("a pair")
        };
        let anywhere = (Ipv4Addr::LOCALHOST, 0);
        let tcp = TcpListener::bind(anywhere).expect("a port");
        let udp = UdpSocket::bind(anywhere).expect("a port");
        let wanted = [tcp.local_addr(), udp.local_addr()].map(|a| a.expect("an address"));
        let to = SocketAddr::new([172, 17, 0, 2].into(), 80);
        let ports = [
            ProxiedPort { protocol: Protocol::Tcp, socket: tcp.into(), to },
            ProxiedPort { protocol: Protocol::Udp, socket: udp.into(), to },
        ];
        let directory = tempfile::tempdir().expect("a directory");
        let lock = File::create(directory.path().join("lock")).expect("a file");
        lock.lock().expect("lock");
        let (ours, theirs) = pair();
        send_sockets(&ours, &ports, &lock).expect("send");
        drop((ports, lock));
        let (ports, lock) = take_over(&theirs).expect("take over");
        let other = File::open(directory.path().join("lock")).expect("a file");
        assert!(other.try_lock().is_err(), "locked by the receiver");
        drop(lock);
        assert!(other.try_lock().is_ok());
        let arrived = ports.into_iter().map(|port| {
            assert_eq!(port.to, to);
            match port.protocol {
                Protocol::Tcp => TcpListener::from(port.socket).local_addr().expect("an address"),
                _ => UdpSocket::from(port.socket).local_addr().expect("an address"),
            }
        });
        assert_eq!(arrived.collect::<Vec<_>>(), wanted);
        // If the daemon ends before the last message, there is nothing to serve.
        let (ours, theirs) = pair();
        drop(ours);
        assert!(take_over(&theirs).is_err());
    }
}

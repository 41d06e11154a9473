//! Tests the process between clients on `::1` and a server on 127.0.0.1, which acts as the router.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};

use super::*;
use crate::proxy::is_ipv6_available;
use crate::sidecar::Reply;

fn request(mut daemon: &UnixStream, ports: &[RelayedPort]) -> io::Result<Reply> {
    writeln!(daemon, "{}", serde_json::to_string(ports)?)?;
    let mut line = String::new();
    BufReader::new(daemon).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

#[test]
fn ports_outlast_a_daemon_and_connections_their_port() -> io::Result<()> {
    if !is_ipv6_available() {
        return Ok(());
    }
    let router = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let number = router.local_addr()?.port();
    let (from, to) = (Ipv6Addr::LOCALHOST, Ipv4Addr::LOCALHOST.into());
    let port = RelayedPort { protocol: Protocol::Tcp, number, from, to };
    let directory = tempfile::tempdir()?;
    let path = directory.path().join(SOCKET_FILE);
    let control = UnixListener::bind(&path)?;
    let daemon = UnixStream::connect(&path)?;
    let process = std::thread::spawn(|| serve(control));

    let other_program = TcpListener::bind((from, number))?;
    assert!(request(&daemon, &[port])?.is_err_and(|error| error.contains("in use")));
    drop(other_program);
    assert_eq!(request(&daemon, &[port])?, Ok(()));
    drop(daemon);

    let mut client = TcpStream::connect((from, number))?;
    let (mut served, _) = router.accept()?;
    stop(directory.path());
    assert!(TcpStream::connect((from, number)).is_err());
    client.write_all(b"x")?;
    served.read_exact(&mut [0])?;
    drop((client, served));
    process.join().expect("no panic")
}

//! HTTP requests per second with keep-alive: to the tasks' own addresses, through their virtual IP, and through ingress.
//!
//! The client is a task on the first node, and all backends are on the second. Every connection has its own server
//! thread, so the way in which connections spread over the backends does not change the work.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::names::resolve;
use super::{Overlay, Place, share};
use crate::interrupt::wait;
use crate::measure::Samples;
use crate::rounds::interleave;
use crate::side::Side;

const BACKENDS: usize = 10;
const CONNECTIONS: usize = 2 * BACKENDS;
const ROUNDS: usize = 25;
const ROUND: Duration = Duration::from_millis(300);
const TIMEOUT: Duration = Duration::from_secs(10);
const PORT: u16 = 80;
const PUBLISHED_PORT: u16 = 8080;
const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: web\r\n\r\n";

/// One way from the client to the backends.
struct Path {
    /// The connections go to these in turn.
    targets: Vec<SocketAddr>,
    /// The address that the servers must see, if it is certain.
    source: Option<IpAddr>,
}

pub(crate) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let overlay = Overlay::create(side, "requests")?;
    let client = overlay.start_one("client", 0)?;
    let ports = json!({ "Ports": [{ "TargetPort": PORT, "PublishedPort": PUBLISHED_PORT }] });
    let backends = overlay.start("web", 1, BACKENDS as u64, ports)?;
    let listeners: Vec<_> = backends.iter().map(listen).collect::<Result<_>>()?;
    let addresses: BTreeSet<_> = backends.iter().map(|backend| backend.address).collect();
    let virtual_ip = client.enter(|| {
        wait("the names of all backends", TIMEOUT, Duration::from_millis(10), || {
            Ok((resolve("tasks.web")? == addresses).then_some(()))
        })?;
        resolve("web")?.pop_first().context("the service has no virtual IP")
    })?;
    let host = |node| side.engine(node).host().address();
    let path = |targets: &[Ipv4Addr], port, source: Option<Ipv4Addr>| Path {
        targets: targets.iter().map(|address| (*address, port).into()).collect(),
        source: source.map(IpAddr::V4),
    };
    let paths = [
        path(&Vec::from_iter(addresses), PORT, Some(client.address)),
        path(&[virtual_ip], PORT, Some(client.address)),
        // The client's address on its node's bridge may be translated, since the backends' node has the same subnet.
        path(&[host(0)], PUBLISHED_PORT, None),
        path(&[host(2)], PUBLISHED_PORT, Some(host(0))),
    ];
    let mut used = BTreeSet::new();
    let rates = interleave(&paths, ROUNDS, |path| {
        let connections = client.enter(|| connect(path, &listeners))?;
        used.extend(connections.iter().map(|one| (path.targets[0], one.backend)));
        requests_per_second(connections)
    })?;
    ensure!(used.len() == paths.len() * BACKENDS, "a path left out a backend: {used:?}");
    let row = |figure, least, path: usize| {
        share(figure, Some(least), &rates[path], &rates[0], "per second")
    };
    Ok(vec![
        row("requests through a VIP with 10 backends / direct", 0.95, 1),
        row("requests through ingress on the client's node / direct", 0.7, 2),
        row("requests through ingress on a third node / direct", 0.7, 3),
    ])
}

fn listen(backend: &Place) -> Result<TcpListener> {
    let listener = backend.enter(|| Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))?))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Both ends of a connection.
struct Connection {
    client: TcpStream,
    server: TcpStream,
    backend: usize,
}

/// Opens one connection at a time, to learn which backend has it.
fn connect(path: &Path, listeners: &[TcpListener]) -> Result<Vec<Connection>> {
    let open = |target: &SocketAddr| {
        let client = TcpStream::connect_timeout(target, TIMEOUT);
        let client = client.with_context(|| format!("connect to {target}"))?;
        let (backend, (server, peer)) =
            wait("a backend", TIMEOUT, Duration::from_millis(1), || {
                Ok(listeners
                    .iter()
                    .enumerate()
                    .find_map(|(at, one)| Some((at, one.accept().ok()?))))
            })?;
        let is_right = path.source.is_none_or(|source| source == peer.ip());
        ensure!(is_right, "the connection to {target} came from {peer}");
        for stream in [&client, &server] {
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
        }
        Ok(Connection { client, server, backend })
    };
    path.targets.iter().cycle().take(CONNECTIONS).map(open).collect()
}

fn requests_per_second(connections: Vec<Connection>) -> Result<f64> {
    thread::scope(|scope| {
        let mut clients = Vec::new();
        for Connection { client, server, backend } in connections {
            let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nbackend {backend}");
            clients.push((client, answer.clone().into_bytes()));
            scope.spawn(move || serve(server, answer.as_bytes()));
        }
        ask(clients)
    })
}

/// Ends with the connection, or at a wrong request. The client then reports the missing answer.
fn serve(mut stream: TcpStream, answer: &[u8]) -> std::io::Result<()> {
    let mut request = [0; REQUEST.len()];
    while stream.read_exact(&mut request).is_ok() && request == REQUEST {
        stream.write_all(answer)?;
    }
    Ok(())
}

/// Keeps one request open on each connection, and compares every answer with the expected one.
fn ask(mut clients: Vec<(TcpStream, Vec<u8>)>) -> Result<f64> {
    let start = Instant::now();
    let mut answers = 0_u32;
    let mut buffer = [0; 128];
    clients.iter_mut().try_for_each(|(stream, _)| stream.write_all(REQUEST))?;
    loop {
        let is_last = start.elapsed() >= ROUND;
        for (stream, expected) in &mut clients {
            let answer = &mut buffer[..expected.len()];
            stream.read_exact(answer).context("a request got no answer")?;
            ensure!(answer == expected, "wrong answer: {}", answer.escape_ascii());
            answers += 1;
            if !is_last {
                stream.write_all(REQUEST)?;
            }
        }
        if is_last {
            return Ok(f64::from(answers) / start.elapsed().as_secs_f64());
        }
    }
}

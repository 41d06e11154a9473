//! Published ports are reachable over IPv6, although containers have no IPv6, and even while the daemon is down.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::PathBuf;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_network::netns;
use swarm_testkit::{Daemon, Engine, Output, wait_until};

use swarm_e2e::{IMAGE, PATIENCE, await_running, can_run, single, swarm};

/// A server that echoes what it receives on port 80.
const ECHO: [&str; 6] = ["nc", "-ll", "-p", "80", "-e", "cat"];
/// An additional address of the host.
const HOST: Ipv6Addr = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 1);

fn run_echo_server(daemon: &Daemon, name: &str, ports: &[&str]) -> Output {
    let publish = ports.iter().flat_map(|port| ["--publish", port]);
    let arguments = ["run", "--detach", "--name", name].into_iter().chain(publish);
    let arguments: Vec<&str> = arguments.chain([IMAGE]).chain(ECHO).collect();
    daemon.docker(&arguments)
}

fn connect(daemon: &Daemon, address: impl Into<SocketAddr>) -> std::io::Result<TcpStream> {
    let address = address.into();
    let stream = daemon.host().in_network(|| TcpStream::connect(address))?;
    stream.set_read_timeout(Some(PATIENCE))?;
    Ok(stream)
}

fn echo(mut stream: &TcpStream, word: &str) -> std::io::Result<()> {
    stream.write_all(word.as_bytes())?;
    let mut received = vec![0; word.len()];
    stream.read_exact(&mut received)?;
    assert_eq!(String::from_utf8_lossy(&received), word);
    Ok(())
}

/// Waits until a port answers, since the container's program may not listen yet.
#[track_caller]
fn await_echo(daemon: &Daemon, address: impl Into<SocketAddr>) -> TcpStream {
    let address = address.into();
    wait_until(PATIENCE, &format!("an answer at {address}"), || {
        connect(daemon, address).and_then(|stream| echo(&stream, "hello").map(|()| stream)).ok()
    })
}

fn ports(daemon: &Daemon, name: &str) -> Vec<String> {
    let mut ports: Vec<String> =
        daemon.docker(&["port", name]).ok().lines().map(str::to_owned).collect();
    ports.sort();
    ports
}

#[test]
fn ports_answer_on_ipv6_even_without_the_daemon() {
    if !can_run() {
        return;
    }
    let mut cluster = single();
    let address = format!("{HOST}/64");
    let mut add = cluster[0].host().command("ip");
    Output::of(add.args(["-6", "address", "add", &address, "dev", "lo"])).ok();

    run_echo_server(&cluster[0], "web", &["8080:80", "[::1]:8081:80", "8053:53/udp"]).ok();
    let shown = [
        "53/udp -> 0.0.0.0:8053",
        "53/udp -> [::]:8053",
        "80/tcp -> 0.0.0.0:8080",
        "80/tcp -> [::1]:8081",
        "80/tcp -> [::]:8080",
    ];
    assert_eq!(ports(&cluster[0], "web"), shown);
    let listed = cluster[0].docker(&["ps", "--format", "{{.Ports}}"]).ok();
    assert!(listed.contains("[::]:8080->80/tcp") || listed.contains(":::8080->80/tcp"), "{listed}");
    let kept = await_echo(&cluster[0], (Ipv6Addr::LOCALHOST, 8080));
    await_echo(&cluster[0], (HOST, 8080));
    await_echo(&cluster[0], (Ipv4Addr::LOCALHOST, 8080));
    await_echo(&cluster[0], (Ipv6Addr::LOCALHOST, 8081));
    for elsewhere in [SocketAddr::from((HOST, 8081)), (Ipv4Addr::LOCALHOST, 8081).into()] {
        assert!(connect(&cluster[0], elsewhere).is_err(), "{elsewhere}");
    }
    datagrams(&cluster[0]);

    cluster[0].kill();
    echo(&kept, "still there").expect("a connection from before");
    await_echo(&cluster[0], (HOST, 8080));
    cluster[0].restart();
    echo(&kept, "and now").expect("a connection from before");
    assert_eq!(ports(&cluster[0], "web"), shown);
    let daemon = &cluster[0];
    let proxy = proxy(daemon);
    await_echo(daemon, (Ipv6Addr::LOCALHOST, 8081));

    // A missing proxy is restarted.
    cluster[0].kill();
    kill(proxy, Signal::SIGKILL).expect("kill the proxy");
    wait_until(PATIENCE, "the port to close", || {
        connect(&cluster[0], (Ipv6Addr::LOCALHOST, 8080)).err()
    });
    cluster[0].restart();
    await_echo(&cluster[0], (Ipv6Addr::LOCALHOST, 8080));
    assert_ne!(self::proxy(&cluster[0]), proxy);

    cluster[0].docker(&["rm", "--force", "web"]).ok();
    let bound = cluster[0].host().in_network(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, 8080)));
    bound.expect("the port must be free as soon as the container is gone");
}

/// A server in the container's network receives datagrams, and its answers come from the address that the client used.
fn datagrams(daemon: &Daemon) {
    let process = daemon.inspect("web", "{{.State.Pid}}");
    let network = PathBuf::from(format!("/proc/{process}/ns/net"));
    let bind = || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 53));
    let server = netns::run_in(network, bind).expect("enter").expect("bind");
    let client = daemon.host().in_network(|| {
        let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
        // From here on the socket accepts packets from this address only.
        socket.connect((HOST, 8053)).map(|()| socket)
    });
    let client = client.expect("a client");
    for socket in [&server, &client] {
        socket.set_read_timeout(Some(PATIENCE)).expect("set");
    }
    client.send(b"ping").expect("send");
    let mut buffer = [0; 8];
    let (length, from) = server.recv_from(&mut buffer).expect("a question");
    assert_eq!(&buffer[..length], b"ping");
    server.send_to(b"pong", from).expect("send");
    let length = client.recv(&mut buffer).expect("an answer");
    assert_eq!(&buffer[..length], b"pong");
}

/// Returns the proxy process that serves the container's ports over IPv6.
fn proxy(daemon: &Daemon) -> Pid {
    let id = daemon.inspect("web", "{{.Id}}");
    let file = daemon.host().directory().join("exec/containers").join(id).join("proxy.lock");
    let process = fs::read_to_string(file).expect("the proxy's file");
    Pid::from_raw(process.parse().expect("a process ID"))
}

#[test]
fn a_container_does_not_start_if_its_port_is_in_use() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    let other = daemon.host().in_network(|| TcpListener::bind((Ipv6Addr::LOCALHOST, 8080)));
    let other = other.expect("a free port");
    let error = run_echo_server(daemon, "web", &["8080:80"]).refused();
    assert!(
        error.contains("failed to bind host port [::]:8080/tcp: address already in use"),
        "{error}"
    );
    let state = ["inspect", "--format", "{{.State.Status}} {{.State.Pid}}", "web"];
    assert_eq!(daemon.docker(&state).ok(), "created 0");
    let ipv4 = daemon.host().in_network(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8080)));
    drop(ipv4.expect("the IPv4 port must be free again"));
    drop(other);
    daemon.docker(&["start", "web"]).ok();
    await_echo(daemon, (Ipv6Addr::LOCALHOST, 8080));
    let error = run_echo_server(daemon, "second", &["[::1]:8080:80"]).refused();
    assert!(error.contains("Bind for ::1:8080 failed: port is already allocated"), "{error}");
    daemon.docker(&["rm", "--force", "web", "second"]).ok();
    // An explicitly requested port is reserved before free ports are chosen.
    run_echo_server(daemon, "both", &["80", "32768:81"]).ok();
    assert!(ports(daemon, "both").contains(&"81/tcp -> [::]:32768".to_owned()));

    // Without IPv6, ports are published on IPv4 only.
    let switch = "echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6";
    daemon.host().shell(switch).ok();
    run_echo_server(daemon, "web", &["8080:80"]).ok();
    assert_eq!(ports(daemon, "web"), ["80/tcp -> 0.0.0.0:8080"]);
    let error = run_echo_server(daemon, "second", &["[::1]:8081:80"]).refused();
    assert!(error.contains("failed to bind host port [::1]:8081/tcp"), "{error}");
}

#[test]
fn ports_of_services_in_host_mode_answer_on_ipv6() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let daemon = &cluster[0];
    let publish = "mode=host,published=8080,target=80";
    let create = ["service", "create", "--detach", "--name", "web", "--publish", publish, IMAGE];
    daemon.docker(&[&create[..], &ECHO[..]].concat()).ok();
    await_running(daemon, "web", 1);
    await_echo(daemon, (Ipv6Addr::LOCALHOST, 8080));
    let shown = daemon.docker(&["service", "ps", "--format", "{{.Ports}}", "web"]).ok();
    assert_eq!(shown, "*:8080->80/tcp", "must be shown once, not for each address family");
}

//! Binds real sockets: checks what is bound, who may connect, and which files are kept.

use std::os::unix::net::UnixDatagram;

use super::*;
use crate::flags::parsed;

async fn bind(line: &str) -> anyhow::Result<Bound> {
    Sockets::from_flags(&parsed(line)?)?.bind().await
}

async fn refused(line: &str) -> String {
    match bind(line).await {
        Ok(_) => panic!("{line} is accepted"),
        Err(error) => format!("{error:#}"),
    }
}

#[tokio::test]
async fn group_members_may_use_a_unix_socket() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("run/a.sock");
    let group = nix::unistd::getegid();
    let bound = bind(&format!("-G {group} -H unix://{}", path.display())).await.expect("bound");
    let file = fs::metadata(&path).expect("the socket");
    assert_eq!((file.mode() & 0o777, file.gid()), (SOCKET_MODE, group.as_raw()));
    assert!(bound.warnings.is_empty(), "{:?}", bound.warnings);
    drop(bound);
    assert!(!path.exists(), "a socket that nobody serves");
}

#[tokio::test]
async fn keeps_the_socket_of_another_daemon() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("a.sock");
    let line = format!("-H unix://{}", path.display());
    let first = bind(&line).await.expect("bound");
    assert!(refused(&line).await.ends_with("is served by another daemon"));
    // The socket of a killed daemon is replaced. If that daemon cleans up late, it must not remove the new socket.
    let Bound { listeners, files, mountable, .. } = first;
    drop((listeners, mountable));
    let second = bind(&line).await.expect("bound again");
    drop(files);
    assert!(path.exists());
    drop(second);
}

#[tokio::test]
async fn keeps_files_that_are_not_a_daemons_sockets() {
    let directory = tempfile::tempdir().expect("a directory");
    let at = |name: &str| directory.path().join(name);
    fs::create_dir(at("folder")).expect("a directory");
    fs::write(at("file"), "text").expect("a file");
    let _datagrams = UnixDatagram::bind(at("datagrams")).expect("a socket");
    for (name, expect) in [
        ("folder", "exists and is not a socket"),
        ("file", "exists and is not a socket"),
        ("datagrams", "is in use"),
        ("file/a.sock", "Not a directory"),
    ] {
        let first = at("first.sock");
        let line = format!("-H unix://{} -H unix://{}", first.display(), at(name).display());
        let message = refused(&line).await;
        assert!(message.contains(expect), "{name}: {message}");
        assert!(!first.exists(), "{name}: a socket is left behind");
    }
    assert!(at("datagrams").exists() && at("file").is_file());
}

#[tokio::test]
async fn validates_the_flags_before_binding() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("a.sock");
    for (more, expect) in [
        ("-G no-such-group", "group no-such-group not found"),
        ("-H tcp://a/b", "invalid bind address (tcp://a/b)"),
        ("-H tcp://:0 --tls --tlscert=/none", "set --tlsverify=false"),
        ("-H fd://", "no sockets found via socket activation"),
    ] {
        let message = refused(&format!("-H unix://{} {more}", path.display())).await;
        assert!(message.contains(expect), "{more}: {message}");
        assert!(!path.exists(), "{more}: a socket is left behind");
    }
}

#[tokio::test]
async fn tcp_without_a_host_binds_to_localhost() {
    for (host, expect) in
        [("tcp://:0", "127.0.0.1"), ("localhost:0", "127.0.0.1"), ("tcp://0.0.0.0:0", "")]
    {
        let bound = bind(&format!("-H {host}")).await.expect("bound");
        let [Listener::Tcp(listener)] = &bound.listeners[..] else {
            panic!("{host}: {:?}", bound.listeners)
        };
        let address = listener.local_addr().expect("an address");
        // The unspecified address is that of IPv6, if the kernel has it.
        let ip =
            if address.ip().is_unspecified() { String::new() } else { address.ip().to_string() };
        assert_eq!(ip, expect, "{host}");
        assert!(bound.warnings[0].contains("without encryption"), "{:?}", bound.warnings);
    }
}

#[tokio::test]
async fn an_address_may_come_later() {
    // This range is reserved for documentation, so no machine has it.
    let bound = bind("-H tcp://203.0.113.77:0").await.expect("bound");
    let [Listener::Tcp(listener)] = &bound.listeners[..] else { panic!("{:?}", bound.listeners) };
    let address = listener.local_addr().expect("an address");
    assert_eq!(address.ip().to_string(), "203.0.113.77");
    let taken = crate::metrics::bind(&address.to_string()).await.expect_err("the port is taken");
    assert!(format!("{taken:#}").contains("in use"), "{taken:#}");
}

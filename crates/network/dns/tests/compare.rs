//! A running server is compared with a zone, and a complete change repairs it.

use std::io::ErrorKind;
use std::os::unix::net::UnixListener;

use swarm_dns::{Record, Supervisor, Zone, ZoneChange, serve};

fn zone(records: &[(&str, u8)]) -> Zone {
    let record = |&(name, host): &(&str, u8)| {
        let names = vec![name.to_owned()];
        let addresses = vec![[10, 0, 0, host].into()];
        (name.to_owned(), Record { names, addresses, has_reverse: true, ..Record::default() })
    };
    records.iter().map(record).collect()
}

#[tokio::test]
async fn differences_are_named_and_repaired() {
    let directory = tempfile::tempdir().expect("a directory");
    let socket = UnixListener::bind(directory.path().join("1.sock")).expect("a socket");
    std::thread::spawn(move || serve(socket));
    let launch = Box::new(|_| Err(ErrorKind::Unsupported.into()));
    let dns = Supervisor::start(directory.path().into(), Default::default(), launch);
    let replace = |records| {
        dns.change(ZoneChange { zone: "net".into(), is_complete: true, removed: vec![], records })
    };
    let wanted = zone(&[("lost", 1), ("moved", 2), ("right", 3)]);

    replace(zone(&[("moved", 9), ("right", 3), ("stale", 4)])).await.expect("changed");
    let expect = [
        "the name \"lost\" is unknown and should be [10.0.0.1]",
        "the name \"moved\" is [10.0.0.9] and should be [10.0.0.2]",
        "the name \"stale\" is [10.0.0.4] and should be unknown",
        "DNS does not serve the container c1",
    ];
    assert_eq!(dns.compare("net", wanted.clone(), vec!["c1".into()]).await, expect);

    replace(wanted.clone()).await.expect("changed");
    assert_eq!(dns.compare("net", wanted, Vec::new()).await, [""; 0]);
}

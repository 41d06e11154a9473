//! Tests the rough mode itself: its links delay and lose packets, and its disks delay and hold flushes.

use std::net::UdpSocket;
use std::path::Path;
use std::process::Child;
use std::time::{Duration, Instant};

use swarm_testkit::{Conditions, Flushes, Host, Lab, require_rough_hosts, wait_until};

const DELAY: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_secs(10);

fn socket(host: &Host) -> UdpSocket {
    let socket = host.in_network(|| UdpSocket::bind((host.address(), 80))).expect("a socket");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    socket
}

fn send(from: &UdpSocket, to: &UdpSocket, byte: u8) {
    from.send_to(&[byte], to.local_addr().expect("an address")).expect("send");
}

fn receive(socket: &UdpSocket) -> u8 {
    let mut byte = [0];
    socket.recv(&mut byte).expect("a datagram");
    byte[0]
}

/// Returns the shortest of three round trips, since a busy machine can only lengthen them.
fn round_trip(first: &UdpSocket, second: &UdpSocket) -> Duration {
    let once = |_| {
        let start = Instant::now();
        send(first, second, 0);
        send(second, first, receive(second));
        receive(first);
        start.elapsed()
    };
    (0..3).map(once).min().expect("three times")
}

fn start_flush(host: &Host, path: &Path) -> Child {
    host.spawn_on_disk(host.command("sync").arg(path)).expect("start a flush")
}

fn await_success(mut child: Child) {
    assert!(wait_until(PATIENCE, "the flush", || child.try_wait().expect("wait")).success());
}

#[test]
fn a_rough_link_has_the_round_trip_that_is_set() {
    if !require_rough_hosts() {
        return;
    }
    let lab = Lab::rough(Conditions::distant(DELAY));
    let hosts = [lab.host("one"), lab.host("two")];
    let [first, second] = hosts.each_ref().map(socket);
    hosts[0].cut_off();
    hosts[0].reconnect();
    let distant = round_trip(&first, &second);
    assert!((DELAY..DELAY * 3 / 2).contains(&distant), "{distant:?}");
    lab.set_conditions(Conditions::default());
    assert!(round_trip(&first, &second) < DELAY / 2);
}

#[test]
fn a_rough_link_loses_its_share_of_packets() {
    if !require_rough_hosts() {
        return;
    }
    let lab = Lab::rough(Conditions { loss: 0.5, ..Conditions::default() });
    let hosts = [lab.host("one"), lab.host("two")];
    let [first, second] = hosts.each_ref().map(socket);
    (0..100).for_each(|_| send(&first, &second, 0));
    // Packets stay in order, so any of these marks the end.
    (0..40).for_each(|_| send(&first, &second, 1));
    let arrived = (0..).take_while(|_| receive(&second) == 0).count();
    assert!((25..=75).contains(&arrived), "{arrived} of 100");
}

#[test]
fn a_rough_disk_delays_and_holds_flushes() {
    if !require_rough_hosts() {
        return;
    }
    let flushes = Flushes { usual: DELAY, ..Flushes::default() };
    let lab = Lab::rough(Conditions { flushes, ..Conditions::default() });
    let host = lab.host("one");
    let start = Instant::now();
    await_success(start_flush(&host, host.directory()));
    assert!(start.elapsed() >= DELAY);

    let stuck = host.hold_flushes();
    let mut held = start_flush(&host, host.directory());
    // Neither other hosts nor the directory for runtime data are affected.
    let other = lab.host("two");
    (0..3).for_each(|_| await_success(start_flush(&other, other.directory())));
    let in_memory = host.directory().join("exec");
    std::fs::create_dir(&in_memory).expect("create a directory");
    await_success(start_flush(&host, &in_memory));
    assert_eq!(held.try_wait().expect("wait"), None);
    drop(stuck);
    await_success(held);
}

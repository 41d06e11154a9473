//! Answers per second of the embedded DNS server, to a container that asks for the name of another one.

use std::collections::HashSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use swarm_network::netns;

use super::containers::start_idle;
use super::{Goal, Samples};
use crate::side::Side;

const SERVER: &str = "127.0.0.11:53";
const NETWORK: &str = "names";
const NAME: &str = "wanted";
const ROUNDS: usize = 3;
const ROUND: Duration = Duration::from_secs(1);
/// Enough open queries to keep the server busy, and too few to overflow a socket's buffer.
const IN_FLIGHT: usize = 16;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let mut client = side.manager()?;
    client.post("/networks/create", &json!({ "Name": NETWORK, "Driver": "bridge" }))?;
    let wanted = start_idle(&mut client, NAME, &side.image, NETWORK)?;
    let asking = start_idle(&mut client, "", &side.image, NETWORK)?;
    let details = client.get(&format!("/containers/{wanted}/json"))?;
    let address = &details["NetworkSettings"]["Networks"][NETWORK]["IPAddress"];
    let address = address.as_str().context("a container without an address")?.parse()?;
    let details = client.get(&format!("/containers/{asking}/json"))?;
    let namespace = format!("/proc/{}/ns/net", details["State"]["Pid"]);
    let rates: Result<_> =
        netns::run_in(namespace, || (0..ROUNDS).map(|_| rate(address)).collect())?;
    for id in [wanted, asking] {
        client.delete(&format!("/containers/{id}?force=1"))?;
    }
    client.delete(&format!("/networks/{NETWORK}"))?;
    Ok(vec![Samples::new("DNS answers per second", Goal::TimesDocker(2.0), rates?)])
}

/// Asks for one round. Every query must get the right answer.
fn rate(address: Ipv4Addr) -> Result<f64> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.connect(SERVER)?;
    socket.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    // RFC 1035, 4.1: a header with "recursion desired" and one question; the name; type A and class IN.
    let header = [0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    let mut query =
        [&header[..], &[u8::try_from(NAME.len())?], NAME.as_bytes(), &[0, 0, 1, 0, 1]].concat();
    let mut open = HashSet::new();
    let mut id = 0_u16;
    let mut answers = 0_u32;
    let mut buffer = [0; 512];
    let start = Instant::now();
    loop {
        while open.len() < IN_FLIGHT && start.elapsed() < ROUND {
            id = id.wrapping_add(1);
            if open.insert(id) {
                query[..2].copy_from_slice(&id.to_be_bytes());
                socket.send(&query)?;
            }
        }
        if open.is_empty() {
            return Ok(f64::from(answers) / start.elapsed().as_secs_f64());
        }
        let length = socket.recv(&mut buffer).context("a query got no answer")?;
        let answer = &buffer[..length];
        let is_right = answered_id(answer, address).is_some_and(|id| open.remove(&id));
        ensure!(is_right, "wrong answer: {answer:02x?}");
        answers += 1;
    }
}

/// The ID of a successful response whose only record has this address.
fn answered_id(answer: &[u8], address: Ipv4Addr) -> Option<u16> {
    let [high, low, flags, code, 0, 1, 0, 1, 0, 0, 0, 0, records @ ..] = answer else {
        return None;
    };
    let is_success = flags & 0x80 != 0 && code & 0x0f == 0;
    (is_success && records.ends_with(&address.octets())).then(|| u16::from_be_bytes([*high, *low]))
}

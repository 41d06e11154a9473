//! Asks a container's DNS server for the IPv4 addresses of a name.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// A record of type A whose name is a pointer to the question.
const RECORD_BYTES: usize = 16;

/// Asks from the calling thread's network namespace. An unknown name has no addresses.
pub(super) fn resolve(name: &str) -> Result<BTreeSet<Ipv4Addr>> {
    // RFC 1035, 4.1: a header with "recursion desired" and one question; the name; type A and class IN.
    let mut query = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        query.push(label.len().try_into()?);
        query.extend(label.bytes());
    }
    query.extend([0, 0, 1, 0, 1]);
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.connect((swarm_dns::ADDRESS, 53))?;
    socket.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    socket.send(&query)?;
    let mut buffer = [0; 512];
    let length = socket.recv(&mut buffer).with_context(|| format!("no answer for {name}"))?;
    let answer = &buffer[..length];
    let count = usize::from(buffer[7]);
    let (records, _) = answer.get(query.len()..).unwrap_or_default().as_chunks::<RECORD_BYTES>();
    ensure!(count == 0 || records.len() == count, "unexpected answer for {name}: {answer:02x?}");
    Ok(records.iter().take(count).map(|&[.., a, b, c, d]| Ipv4Addr::new(a, b, c, d)).collect())
}

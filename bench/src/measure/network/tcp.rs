//! The throughput of one TCP connection between two hosts: over our overlays, a bare VXLAN, Docker's overlay, and one
//! that spans both kinds of node.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use swarm_testkit::Output;

use super::{Overlay, Place, share};
use crate::catch_panic;
use crate::measure::{Goal, Samples};
use crate::rounds::interleave;
use crate::side::{Layout, Side};
use crate::table::Row;

pub(crate) const ENCRYPTED: &str = "TCP on an encrypted overlay / a plain one";
/// The name of this measurement.
pub(crate) const NAME: &str = "overlay-tcp";

const LAYOUT: Layout = Layout { managers: 1, workers: 1, spares: 0 };
/// Many short rounds keep the paths of one round under the same noise.
const ROUNDS: usize = 25;
/// The paths between both kinds of node differ by less than the noise of a round.
const MIXED_ROUNDS: usize = 51;
const ROUND: Duration = Duration::from_millis(400);
const BLOCK_BYTES: usize = 128 << 10;
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct Path {
    from: Place,
    to: Place,
    /// The address that the sender connects to: the receiver's own, or its virtual IP.
    target: Ipv4Addr,
}

impl Path {
    fn direct(from: &Place, to: &Place) -> Self {
        Self { from: from.clone(), to: to.clone(), target: to.address }
    }

    /// Starts a task on each of the first two nodes. Docker's virtual IPs need IPVS, which not every kernel has.
    fn between_tasks(overlay: &Overlay<'_>) -> Result<Self> {
        let start = |node| overlay.start_one(&format!("{}{node}", overlay.name), node);
        Ok(Self::direct(&start(0)?, &start(1)?))
    }

    /// Like [`Self::between_tasks`], with the default endpoint mode.
    fn through_virtual_ip(overlay: &Overlay<'_>) -> Result<Self> {
        let [sender, receiver] = [0, 1].map(|node| format!("{}{node}", overlay.name));
        let to = overlay.start(&receiver, 1, 1, json!({}))?.remove(0);
        let from = overlay.start(&sender, 0, 1, json!({}))?.remove(0);
        let service = overlay.side.manager()?.get(&format!("/services/{receiver}"))?;
        let address = service["Endpoint"]["VirtualIPs"][0]["Addr"].as_str();
        let (address, _) = address.and_then(|it| it.split_once('/')).context("no virtual IP")?;
        Ok(Self { from, to, target: address.parse()? })
    }
}

/// Measures all paths. Both swarms run at once, so that their rounds can alternate.
pub(crate) fn measure(with_docker: bool) -> Vec<Row> {
    let start_stock = || {
        let side = Side::stock(LAYOUT)?;
        Ok((Path::between_tasks(&Overlay::create(&side, "plain")?)?, side))
    };
    let stock = with_docker.then(|| catch_panic(start_stock));
    let rates = catch_panic(|| {
        let ours = Side::ours(LAYOUT)?;
        let path = Path::through_virtual_ip(&Overlay::create(&ours, "plain")?)?;
        let encrypted =
            Overlay::create_with(&ours, "encrypted", json!({ "Options": { "encrypted": "" } }))?;
        let mut paths = vec![path, bare_vxlan(&ours), Path::through_virtual_ip(&encrypted)?];
        paths.extend(stock.iter().flatten().map(|(path, _)| path.clone()));
        interleave(&paths, ROUNDS, megabits_per_second)
    });
    let rates = match rates {
        Ok(rates) => rates,
        Err(error) => return Row::merge(NAME, Err(error), None),
    };
    let rate = |path: usize| {
        let figure = "TCP between tasks on two hosts, Mbit/s";
        vec![Samples::new(figure, Goal::UnboundRate, rates[path].clone())]
    };
    let mut rows = Row::merge(NAME, Ok(rate(0)), stock.map(|stock| stock.map(|_| rate(3))));
    let shares = vec![
        share("TCP between tasks on two hosts / bare VXLAN", None, &rates[0], &rates[1], "Mbit/s"),
        share(ENCRYPTED, None, &rates[2], &rates[0], "Mbit/s"),
    ];
    rows.extend(Row::merge(NAME, Ok(shares), None));
    if with_docker {
        rows.extend(Row::merge(NAME, catch_panic(between_kinds), None));
    }
    rows
}

/// Measures a swarm of one node of ours and two of Docker's.
fn between_kinds() -> Result<Vec<Samples>> {
    let side = Side::mixed(Layout { workers: 2, ..LAYOUT })?;
    let overlay = Overlay::create(&side, "mixed")?;
    let ours = overlay.start("ours", 0, 1, json!({}))?.remove(0);
    let theirs = overlay.start_one("theirs", 1)?;
    let other = overlay.start_one("other", 2)?;
    let paths =
        [Path::direct(&theirs, &other), Path::direct(&ours, &theirs), Path::direct(&theirs, &ours)];
    let rates = interleave(&paths, MIXED_ROUNDS, megabits_per_second)?;
    let of_stock = |figure, path: usize| share(figure, None, &rates[path], &rates[0], "Mbit/s");
    Ok(vec![
        of_stock("TCP from our task to Docker's / between Docker's", 1),
        of_stock("TCP from Docker's task to ours / between Docker's", 2),
    ])
}

/// Connects the hosts themselves by a VXLAN device with default settings, and so with the MTU of the overlays.
fn bare_vxlan(side: &Side) -> Path {
    let [from, to] = [0_u8, 1].map(|index| {
        let [host, other] = [index, 1 - index].map(|index| side.engine(index.into()).host());
        let address = Ipv4Addr::new(192, 168, 77, index + 1);
        let remote = other.address();
        for command in [
            format!("link add bare up type vxlan id 1 remote {remote} dstport 8472 dev eth0"),
            format!("address add {address}/24 dev bare"),
        ] {
            Output::of(host.command("ip").args(command.split(' '))).ok();
        }
        Place { netns: host.netns(), address }
    });
    Path::direct(&from, &to)
}

/// Sends for one round. The time ends when the receiver has the last byte.
fn megabits_per_second(Path { from, to, target }: &Path) -> Result<f64> {
    let listener = to.enter(|| Ok(TcpListener::bind((to.address, 0))?))?;
    let address = (*target, listener.local_addr()?.port()).into();
    let sender = from.enter(|| TcpStream::connect_timeout(&address, TIMEOUT).context("connect"))?;
    let (receiver, peer) = listener.accept()?;
    ensure!(peer.ip() == from.address, "the connection from {} came from {peer}", from.address);
    let block: Vec<u8> = (0..=250).cycle().take(BLOCK_BYTES).collect();
    let start = Instant::now();
    let (sent, received) = thread::scope(|scope| {
        let received = scope.spawn(|| receive(receiver, &block));
        (send(sender, &block), received.join().expect("the receiver's result"))
    });
    let seconds = start.elapsed().as_secs_f64();
    let received = received?;
    let sent = sent?;
    ensure!(sent == received, "{received} of {sent} bytes arrived");
    Ok(received as f64 * 8.0 / 1e6 / seconds)
}

fn send(mut stream: TcpStream, block: &[u8]) -> Result<usize> {
    stream.set_write_timeout(Some(TIMEOUT))?;
    let start = Instant::now();
    let mut sent = 0;
    while start.elapsed() < ROUND {
        stream.write_all(block)?;
        sent += block.len();
    }
    stream.shutdown(Shutdown::Write)?;
    Ok(sent)
}

/// Checks only both ends of each read. Comparing every byte would hide a part of the difference between paths.
fn receive(mut stream: TcpStream, block: &[u8]) -> Result<usize> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut buffer = vec![0; BLOCK_BYTES];
    let mut received = 0;
    while let length @ 1.. = stream.read(&mut buffer)? {
        let is_right = |at: usize| buffer[at] == block[(received + at) % BLOCK_BYTES];
        ensure!(is_right(0) && is_right(length - 1), "wrong data after {received} bytes");
        received += length;
    }
    Ok(received)
}

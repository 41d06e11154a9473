//! One client for each machine, which adds rows through that machine's proxy and notes those that were acknowledged.

use std::collections::HashSet;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use swarm_e2e::PATIENCE;
use swarm_testkit::{Cluster, Engine as _, Host, wait_until};

use super::NODES;

/// The page gives up on the database a second earlier.
const ANSWER_MAX: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(400);

/// An acknowledged row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) number: usize,
    /// The machine that took the request.
    pub(super) node: usize,
    pub(super) began: SystemTime,
    pub(super) ended: SystemTime,
    /// When the database had started, in milliseconds. That tells two databases apart.
    pub(super) database: u64,
}

pub(super) struct Clients {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    host: Host,
    addresses: [Ipv4Addr; NODES.len()],
    rows: Mutex<Vec<Row>>,
    has_ended: AtomicBool,
}

impl Clients {
    pub(super) fn start(cluster: &Cluster) -> Self {
        let shared = Arc::new(Shared {
            host: cluster.lab().host("clients"),
            addresses: NODES.map(|node| cluster[node].host().address()),
            rows: Mutex::default(),
            has_ended: AtomicBool::new(false),
        });
        let spawn = |node| {
            let shared = shared.clone();
            std::thread::spawn(move || shared.host.in_network(|| shared.add_rows(node)))
        };
        Self { threads: NODES.map(spawn).into(), shared }
    }

    /// Waits until each of these machines has taken a row that was sent after `time`.
    #[track_caller]
    pub(super) fn await_rows(&self, nodes: &[usize], time: SystemTime, timeout: Duration) {
        wait_until(timeout, &format!("rows through the machines {nodes:?}"), || {
            let rows = self.shared.rows.lock();
            let serves = |node: &usize| rows.iter().any(|it| it.node == *node && it.began > time);
            nodes.iter().all(serves).then_some(())
        });
    }

    pub(super) fn rows_since(&self, time: SystemTime) -> Vec<Row> {
        self.shared.rows.lock().iter().filter(|row| row.ended > time).copied().collect()
    }

    /// The acknowledged rows that the database lacks. Each is returned only once.
    pub(super) fn take_lost(&self) -> Vec<Row> {
        let shared = &self.shared;
        let asked = SystemTime::now();
        let text =
            wait_until(PATIENCE, "all rows", || shared.host.in_network(|| shared.ask(0, "")));
        let stored: HashSet<usize> = text.lines().filter_map(|it| it.parse().ok()).collect();
        let is_lost = |row: &mut Row| row.ended < asked && !stored.contains(&row.number);
        shared.rows.lock().extract_if(.., is_lost).collect()
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.shared.has_ended.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Shared {
    fn add_rows(&self, node: usize) {
        let numbers = (node..).step_by(NODES.len());
        for number in numbers.take_while(|_| !self.has_ended.load(Ordering::Relaxed)) {
            let began = SystemTime::now();
            let answer = self.ask(node, &number.to_string());
            if let Some(database) = answer.and_then(|it| it.trim().parse().ok()) {
                let ended = SystemTime::now();
                self.rows.lock().push(Row { number, node, began, ended, database });
            }
            sleep(PAUSE);
        }
    }

    /// The body of a successful answer.
    fn ask(&self, node: usize, query: &str) -> Option<String> {
        let address = (self.addresses[node], 80).into();
        let mut stream = TcpStream::connect_timeout(&address, ANSWER_MAX).ok()?;
        stream.set_read_timeout(Some(ANSWER_MAX)).ok()?;
        let request = format!("GET /cgi-bin/rows?{query} HTTP/1.0\r\nHost: shop.test\r\n\r\n");
        stream.write_all(request.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
    }
}

//! Runs the node's member of the gossip: gives it the clock, the sockets and the node's tasks.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use swarm_gossip::{Config, Member, Output, PORT};
use swarm_proto::id::NetworkId;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tokio::time::sleep_until;
use tracing::{debug, info, warn};

use crate::handle::Situation;
use crate::merge::{Heard, HeardNetwork};
use crate::own_tasks::OwnTasks;
use crate::settings::{Saved, Settings};
use crate::streams::{Arrival, Streams};

/// News is collected for so long, since each report reads all records.
const REPORT_PAUSE: Duration = Duration::from_millis(20);
/// After a failed `accept`, such as for lack of descriptors, the next one would fail at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// A stock engine that runs is found sooner than this.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// How many other members the next daemon is told of.
const SAVED_MEMBERS: usize = 8;
const DATAGRAM_BYTES_MAX: usize = 1 << 16;

/// What the member reads and reports.
pub(crate) struct Links<'a> {
    pub(crate) path: &'a Path,
    pub(crate) situation: watch::Receiver<Situation>,
    pub(crate) tasks: watch::Receiver<OwnTasks>,
    pub(crate) heard: &'a watch::Sender<Heard>,
    /// The stock engines that answer.
    pub(crate) reached: &'a Mutex<Vec<SocketAddr>>,
}

pub(crate) struct Gossiper<'a> {
    links: Links<'a>,
    member: Member,
    udp: UdpSocket,
    tcp: TcpListener,
    streams: Streams,
    saved: Saved,
    networks: Vec<NetworkId>,
    /// The member's version in the last report.
    reported: Option<u64>,
    next_report: Instant,
    /// When to warn if no stock engine has answered by then; `None` after the warning.
    warning_due: Option<Instant>,
}

impl<'a> Gossiper<'a> {
    pub(crate) async fn open(settings: Settings, links: Links<'a>) -> io::Result<Self> {
        let udp = UdpSocket::bind(settings.listen).await?;
        let tcp = TcpListener::bind(settings.listen).await?;
        let saved = Saved::resume(links.path, settings);
        saved.save(links.path);
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let config = Config {
            name: saved.name.clone(),
            address: saved.settings.advertised,
            keys: saved.settings.keys.clone(),
            clock: u64::try_from(since_epoch.as_millis()).unwrap_or_default(),
            seed: rand::random(),
        };
        info!(member = %config.name, address = %config.address, "joining the gossip of Docker Engines");
        let now = Instant::now();
        let mut member = Member::new(now, config);
        let stock_engines = links.situation.borrow().stock_engines.clone();
        member.set_seeds([&saved.settings.managers[..], &saved.others, &stock_engines].concat());
        let (streams, networks, reported) = Default::default();
        Ok(Self {
            links,
            member,
            udp,
            tcp,
            streams,
            saved,
            networks,
            reported,
            next_report: now,
            warning_due: Some(now + SILENCE_MAX),
        })
    }

    /// Takes part until the swarm is no longer mixed, or the node has another address. Then it leaves the gossip.
    pub(crate) async fn run(mut self) {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        self.publish();
        loop {
            self.member.tick(Instant::now());
            for output in self.member.take_output() {
                send(&self.udp, &mut self.streams, output).await;
            }
            self.warn_of_silence();
            let wakeup = self.report();
            tokio::select! {
                Ok((length, from)) = self.udp.recv_from(&mut buffer) => {
                    note(self.member.receive_packet(Instant::now(), from, &buffer[..length]));
                }
                accepted = self.tcp.accept() => match accepted {
                    Ok((stream, from)) => {
                        let from = from.ip().to_canonical();
                        let is_member = self.member.others().any(|other| other.ip() == from);
                        self.streams.accept(stream, from, is_member);
                    }
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                },
                arrival = self.streams.next() => self.receive(arrival),
                Ok(()) = self.links.tasks.changed() => self.publish(),
                Ok(()) = self.links.situation.changed() => if !self.follow_settings() { break },
                () = sleep_until(wakeup.into()) => {}
            }
        }
        info!("leaving the gossip of Docker Engines");
        for output in self.member.leave() {
            send(&self.udp, &mut self.streams, output).await;
        }
    }

    fn receive(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Answer(answer) => note(self.member.receive_answer(Instant::now(), &answer)),
            Arrival::Request(stream, request) => {
                let answer = self.member.receive_stream(Instant::now(), &request);
                note(answer.map(|answer| {
                    if let Some(answer) = answer {
                        self.streams.answer(stream, answer);
                    }
                }));
            }
        }
    }

    fn publish(&mut self) {
        let endpoints = self.links.tasks.borrow_and_update().endpoints(&self.saved.settings);
        self.member.publish(Instant::now(), &endpoints);
        if !self.networks.iter().eq(endpoints.keys()) {
            self.networks = endpoints.into_keys().collect();
            self.reported = None;
        }
    }

    /// Returns false if this member must end.
    fn follow_settings(&mut self) -> bool {
        let situation = self.links.situation.borrow_and_update().clone();
        let settings = situation.gossip().cloned();
        let Some(settings) = settings.filter(|it| it.has_addresses_of(&self.saved.settings)) else {
            return false;
        };
        self.member.set_keys(settings.keys.clone());
        self.member.set_seeds([&settings.managers[..], &situation.stock_engines].concat());
        self.saved.settings = settings;
        self.saved.save(self.links.path);
        self.publish();
        true
    }

    fn warn_of_silence(&mut self) {
        let now = Instant::now();
        if self.member.stock_engines().next().is_some() {
            self.warning_due = Some(now + SILENCE_MAX);
        } else if self.warning_due.take_if(|due| *due <= now).is_some() {
            warn!(
                "no Docker Engine answers in the gossip: they are down, or a firewall blocks port {PORT}"
            );
        }
    }

    /// Passes news on, if the last report is old enough. Returns when the loop must run again.
    fn report(&mut self) -> Instant {
        let now = Instant::now();
        let version = Some(self.member.version());
        if self.reported == version {
            return self.member.wakeup();
        }
        if now < self.next_report {
            return self.member.wakeup().min(self.next_report);
        }
        self.reported = version;
        self.next_report = now + REPORT_PAUSE;
        let network = |id: &NetworkId| HeardNetwork {
            endpoints: self.member.endpoints(id),
            is_complete: self.member.knows(id),
        };
        self.links
            .heard
            .send_replace(self.networks.iter().map(|id| (id.clone(), network(id))).collect());
        *self.links.reached.lock() = self.member.stock_engines().collect();
        let others: Vec<SocketAddr> = self.member.others().take(SAVED_MEMBERS).collect();
        if !others.is_empty() && others != self.saved.others {
            self.saved.others = others;
            self.saved.save(self.links.path);
        }
        self.member.wakeup()
    }
}

async fn send(udp: &UdpSocket, streams: &mut Streams, output: Output) {
    match output {
        // A packet that can't be sent is like one that is lost on its way.
        Output::Packet(to, packet) => drop(udp.send_to(&packet, to).await),
        Output::Stream(to, message) => streams.send(to, message, false),
        Output::Request(to, message) => streams.send(to, message, true),
    }
}

/// Anybody can send to the port, so a refusal is not worth a warning.
fn note(received: swarm_gossip::Result<()>) {
    if let Err(error) = received {
        debug!(%error, "refused a message on the port of the gossip");
    }
}

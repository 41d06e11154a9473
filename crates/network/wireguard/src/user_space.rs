//! WireGuard in user space: moves packets between the TUN device and the socket.

use std::io::{self, Read};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::io::Interest;
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::device::{self, Device};
use crate::peers::{BUFFER_BYTES, Output, Peers};
use crate::socket::{Batch, Socket};
use crate::{Config, PrivateKey};

/// How often the timers of sessions run. The shortest one repeats a first handshake.
const TICK: Duration = Duration::from_millis(250);
/// After this many packets in one direction, the other direction and the daemon get their turn.
const BURST_MAX: usize = 128;

pub(crate) struct UserSpaceTunnel {
    device: Device,
    socket: Socket,
    key: PrivateKey,
    peers: Peers,
    ticks: Interval,
    buffer: Vec<u8>,
    batch: Batch,
}

impl UserSpaceTunnel {
    pub(crate) fn open(config: &Config) -> io::Result<Self> {
        let socket = Socket::bind(config)?;
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut tunnel = Self {
            device: Device::open(config)?,
            socket,
            key: config.private_key.clone(),
            peers: Peers::new(&config.private_key),
            ticks,
            buffer: vec![0; BUFFER_BYTES],
            batch: Batch::default(),
        };
        tunnel.configure(config)?;
        Ok(tunnel)
    }

    pub(crate) fn configure(&mut self, config: &Config) -> io::Result<()> {
        let socket = (config.port != self.socket.port).then(|| Socket::bind(config));
        let socket = socket.transpose()?;
        if !self.device.is_in(&config.netns) {
            std::mem::replace(&mut self.device, Device::open(config)?).delete();
        }
        device::configure(config)?;
        if let Some(socket) = socket {
            self.socket = socket;
        }
        self.socket.source = config.source;
        if config.private_key != self.key {
            self.key = config.private_key.clone();
            self.peers = Peers::new(&self.key);
        }
        self.peers.set(config.address.addr(), &config.peers);
        Ok(())
    }

    pub(crate) fn close(self) {
        self.device.delete();
    }

    /// Forwards packets until the device fails.
    pub(crate) async fn run(&mut self) -> io::Error {
        loop {
            if let Err(error) = self.step().await {
                return error;
            }
            // Lets the runtime poll the other files.
            tokio::task::yield_now().await;
        }
    }

    async fn step(&mut self) -> io::Result<()> {
        let Self { device, socket, peers, ticks, buffer, batch, .. } = self;
        let mut output = Ends { device, socket, batch };
        let mut count = 0;
        tokio::select! {
            ready = device.file.ready(Interest::READABLE | Interest::ERROR) => {
                let mut ready = ready?;
                let now = Instant::now();
                while count < BURST_MAX {
                    let Ok(read) = ready.try_io(|file| file.get_ref().read(buffer)) else { break };
                    count += 1;
                    peers.send(now, &buffer[..read?], &mut output);
                }
            }
            ready = socket.file.readable() => {
                let mut ready = ready?;
                let now = Instant::now();
                while count < BURST_MAX {
                    // An error concerns one datagram.
                    let Ok(Ok(received)) = ready.try_io(|_| socket.receive(buffer)) else { break };
                    for datagram in buffer[..received.bytes].chunks(received.segment_bytes) {
                        peers.receive(now, received.from, datagram, &mut output);
                    }
                    count += 1 + received.bytes / received.segment_bytes;
                }
            }
            _ = ticks.tick(), if peers.has_sessions() => peers.tick(Instant::now(), &mut output),
        }
        // No packet waits for one that has not arrived yet.
        socket.flush(batch);
        Ok(())
    }
}

struct Ends<'a> {
    device: &'a Device,
    socket: &'a Socket,
    batch: &'a mut Batch,
}

impl Output for Ends<'_> {
    fn send(&mut self, to: SocketAddr, datagram: &[u8]) {
        self.socket.send(self.batch, to, datagram);
    }

    fn deliver(&mut self, packet: &[u8]) {
        self.device.write(packet);
    }
}

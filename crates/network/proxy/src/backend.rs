//! The connections to one task.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{Request, Response};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use nix::sys::socket::{setsockopt, sockopt};
use parking_lot::Mutex;
use swarm_base::tcp_info;
use swarm_proto::proxy::{self, BackendTraffic};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::body::Body;
use crate::choice::{Moment, Outcome, Record};
use crate::headers;
use crate::server::HEAD_BYTES_MAX;

/// Enough for one lost packet.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// How long a backend is left alone after it has refused a connection.
const REST_MIN: Duration = Duration::from_millis(50);
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Some servers close an idle connection after two seconds. A request that can't be repeated must not meet that moment.
const FRESH_MAX: Duration = Duration::from_secs(1);
/// A silent connection is probed, so that it ends if its node has died.
const KEEPALIVE_SECONDS: u32 = 15;
const KEEPALIVE_PROBES: u32 = 3;

pub(crate) struct Backend {
    pub(crate) spec: proxy::Backend,
    source: Ipv4Addr,
    state: Mutex<BackendState>,
}

#[derive(Default)]
struct BackendState {
    /// The connection that was used last comes last.
    idle: Vec<(Sender, Instant)>,
    leases: usize,
    rests_until: Option<Instant>,
    removed_at: Option<Instant>,
    /// Since when its task has been gone, or its node silent.
    lost_at: Option<Instant>,
    requests: u64,
    errors: u64,
    record: Record,
}

/// A connection carries one request at a time, also in HTTP/2. Otherwise a client that stops reading would use up the
/// window of the others, and long streams would use up the server's limit on streams.
enum Sender {
    Http1(http1::SendRequest<Body>),
    Http2(http2::SendRequest<Body>),
}

/// One request's use of a backend. Dropping it returns the connection.
pub(crate) struct Lease {
    pub(crate) backend: Arc<Backend>,
    sender: Option<Sender>,
    is_reused: bool,
    /// Since when the request has waited for the head of its answer.
    waits_since: Option<Instant>,
}

pub(crate) enum SendError {
    Unsent(Box<Request<Body>>),
    /// The client's body has failed.
    Client,
    Broken,
}

impl Backend {
    pub(crate) fn new(spec: proxy::Backend, source: Ipv4Addr) -> Self {
        Self { spec, source, state: Mutex::default() }
    }

    pub(crate) fn load(&self) -> usize {
        self.state.lock().leases
    }

    /// None while the backend is left alone.
    pub(crate) fn record(&self, now: Instant) -> Option<Record> {
        let state = self.state.lock();
        state.rests_until.is_none_or(|end| end <= now).then_some(state.record)
    }

    /// Measures the distance again, with a connection that carries no request.
    pub(crate) fn probe(self: &Arc<Self>, now: Instant) {
        if self.state.lock().record.begin_probe(now) {
            let backend = self.clone();
            tokio::spawn(async move { drop(backend.dial().await) });
        }
    }

    pub(crate) fn remove(&self) {
        let mut state = self.state.lock();
        state.removed_at = Some(Instant::now());
        // Many servers don't exit while a connection is open.
        state.idle.clear();
    }

    pub(crate) fn is_removed_for(&self, time: Duration) -> bool {
        self.state.lock().removed_at.is_some_and(|at| at.elapsed() >= time)
    }

    pub(crate) fn set_lost(&self, is_lost: bool) {
        let mut state = self.state.lock();
        state.lost_at = is_lost.then(|| state.lost_at.unwrap_or_else(Instant::now));
    }

    pub(crate) fn is_lost_for(&self, time: Duration) -> bool {
        self.state.lock().lost_at.is_some_and(|at| at.elapsed() >= time)
    }

    pub(crate) fn close_idle(&self) {
        self.state.lock().idle.retain(|(_, since)| since.elapsed() < IDLE_MAX);
    }

    pub(crate) fn take_traffic(&self) -> Option<BackendTraffic> {
        let mut state = self.state.lock();
        (state.requests > 0).then(|| BackendTraffic {
            service_id: self.spec.service_id.clone(),
            address: self.spec.address,
            requests: std::mem::take(&mut state.requests),
            errors: std::mem::take(&mut state.errors),
        })
    }

    pub(crate) async fn lease(
        self: Arc<Self>,
        takes_stale: bool,
        now: Moment,
    ) -> io::Result<Lease> {
        let sender = self.state.lock().lease(takes_stale, now)?;
        let began = now.time;
        let mut lease =
            Lease { backend: self, is_reused: sender.is_some(), sender, waits_since: Some(began) };
        if !lease.is_reused {
            // Boxing keeps the future of every request small.
            let connected = Box::pin(lease.backend.connect()).await;
            lease.backend.state.lock().rests_until =
                connected.is_err().then(|| Instant::now() + began.elapsed().max(REST_MIN));
            lease.sender = Some(connected.inspect_err(|_| lease.end_wait(|_| Outcome::Failed))?);
        }
        Ok(lease)
    }

    async fn dial(&self) -> io::Result<TcpStream> {
        let target = self.spec.target.unwrap_or_default();
        let socket = TcpSocket::new_v4()?;
        socket.set_nodelay(true)?;
        socket.set_keepalive(true)?;
        setsockopt(&socket, sockopt::TcpKeepIdle, &KEEPALIVE_SECONDS)?;
        setsockopt(&socket, sockopt::TcpKeepInterval, &KEEPALIVE_SECONDS)?;
        setsockopt(&socket, sockopt::TcpKeepCount, &KEEPALIVE_PROBES)?;
        // Only packets from this address take the ingress network. The port is chosen later, for each backend separately.
        setsockopt(&socket, sockopt::IpBindAddressNoPort, &true)?;
        socket.bind((self.source, 0).into())?;
        let address = (Ipv4Addr::from(self.spec.address), target.port as u16).into();
        let stream = timeout(CONNECT_MAX, socket.connect(address)).await??;
        // The kernel may have no value if it had to repeat the first packet.
        let round_trip = tcp_info::round_trip(&stream);
        if !round_trip.is_zero() {
            self.state.lock().record.measure(round_trip);
        }
        Ok(stream)
    }

    async fn connect(&self) -> io::Result<Sender> {
        let stream = TokioIo::new(self.dial().await?);
        if self.spec.target.is_some_and(|target| target.is_h2c) {
            let (sender, connection) =
                http2::handshake(TokioExecutor::new(), stream).await.map_err(io::Error::other)?;
            tokio::spawn(connection);
            return Ok(Sender::Http2(sender));
        }
        let handshake = http1::Builder::new()
            .title_case_headers(true)
            .max_buf_size(2 * HEAD_BYTES_MAX)
            .handshake(stream);
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        tokio::spawn(connection.with_upgrades());
        Ok(Sender::Http1(sender))
    }
}

impl BackendState {
    /// Counts a request, and returns an idle connection if one suits it.
    fn lease(&mut self, takes_stale: bool, now: Moment) -> io::Result<Option<Sender>> {
        if self.removed_at.is_some() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        self.leases += 1;
        self.record.begin(now);
        // A connection that is neither ready nor closed is still finishing its last message.
        while let Some(index) =
            self.idle.iter().rposition(|(it, _)| it.is_ready() || it.is_closed())
        {
            let (sender, since) = self.idle.remove(index);
            if !sender.is_closed() && (takes_stale || since.elapsed() < FRESH_MAX) {
                return Ok(Some(sender));
            }
        }
        Ok(None)
    }
}

impl Sender {
    fn is_ready(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_ready(),
            Self::Http2(sender) => sender.is_ready(),
        }
    }

    fn is_closed(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_closed(),
            Self::Http2(sender) => sender.is_closed(),
        }
    }
}

impl Lease {
    pub(crate) async fn send(
        mut self,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, SendError> {
        // The connection is reused only after an answer.
        let mut sender = self.sender.take().ok_or(SendError::Broken)?;
        headers::address(&mut request, matches!(sender, Sender::Http2(_)));
        let sent = match &mut sender {
            Sender::Http1(sender) => sender.try_send_request(request).await,
            Sender::Http2(sender) => sender.try_send_request(request).await,
        };
        let response = sent.map_err(|mut error| match error.take_message() {
            Some(request) => SendError::Unsent(Box::new(request)),
            None if error.into_error().is_user() => SendError::Client,
            None => {
                // A server may close an idle connection at any time.
                self.count(!self.is_reused);
                if !self.is_reused {
                    self.end_wait(|_| Outcome::Failed);
                }
                SendError::Broken
            }
        })?;
        let is_error = response.status().is_server_error();
        self.count(is_error);
        self.end_wait(|time| if is_error { Outcome::Failed } else { Outcome::Answered(time) });
        self.sender = Some(sender);
        Ok(response.map(|source| Body::Relayed { source, _lease: Some(self) }))
    }

    fn end_wait(&mut self, outcome: impl FnOnce(Duration) -> Outcome) {
        if let Some(since) = self.waits_since.take() {
            let trips = if self.is_reused { 1 } else { 2 };
            self.backend.state.lock().record.end(outcome(since.elapsed()), trips);
        }
    }

    fn count(&self, is_error: bool) {
        let mut state = self.backend.state.lock();
        state.requests += 1;
        state.errors += u64::from(is_error);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.end_wait(Outcome::Abandoned);
        let mut state = self.backend.state.lock();
        state.leases -= 1;
        if let Some(sender) =
            self.sender.take().filter(|it| !it.is_closed() && state.removed_at.is_none())
        {
            state.idle.push((sender, Instant::now()));
        }
    }
}

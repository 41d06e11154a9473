//! The HTTP proxy: the program in the tasks of the service `swarm-proxy`.
//!
//! ```text
//! client ──> server ──> handler ──> upstream ──> backend ──> task
//!                          │           │
//! agent ───> control ──> table       choice
//! ```
//!
//! The proxy knows nothing of the swarm. Its node's agent sends it routes, certificates and backends, and it keeps the
//! last of each for as long as it runs. `docs/decisions/0018-http-proxy.md` has the reasons.

mod access_log;
mod backend;
mod body;
mod choice;
mod client_stream;
pub mod control;
mod handler;
mod headers;
mod refusal;
mod server;
mod table;
#[cfg(test)]
mod tests;
mod upstream;

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The hidden command of the executable that runs the proxy.
pub const COMMAND: &str = "proxy-task";

/// Each thread has a heap of its own, and more threads would outrun the network.
const THREADS_MAX: usize = 8;
/// For this long after SIGTERM, busy clients are asked to close their connections. Closing one under them could lose a
/// request.
const FAREWELL: Duration = Duration::from_secs(2);
/// How long requests may then take. With [`FAREWELL`], it is less than the service's grace period.
const DRAIN_MAX: Duration = Duration::from_secs(25);

/// What all connections share.
#[derive(Default)]
struct Proxy {
    table: ArcSwap<table::Table>,
    certificates: Arc<table::Certificates>,
    upstreams: upstream::Upstreams,
    log: access_log::AccessLog,
    clients: server::Clients,
    connections: TaskTracker,
    is_leaving: AtomicBool,
    stop: CancellationToken,
}

/// Serves until SIGTERM.
pub fn run() -> io::Result<()> {
    swarm_base::memory::keep_trimmed();
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max)?;
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?;
    let proxy = Arc::new(Proxy::default());
    let shared = proxy.clone();
    std::thread::spawn(move || shared.log.keep_writing());
    let served = runtime.block_on(serve(&proxy));
    proxy.log.flush();
    served
}

async fn serve(proxy: &Arc<Proxy>) -> io::Result<()> {
    let mut termination = signal(SignalKind::terminate())?;
    let tls = server::acceptor(proxy.certificates.clone()).map_err(io::Error::other)?;
    tokio::spawn(server::accept(proxy.clone(), listen(80).await?, None));
    tokio::spawn(server::accept(proxy.clone(), listen(443).await?, Some(tls)));
    let agent = TcpListener::bind((Ipv4Addr::LOCALHOST, control::PORT)).await?;
    tokio::spawn(control::serve(proxy.clone(), agent));
    tokio::select! {
        _ = termination.recv() => {}
        () = proxy.upstreams.keep_closing_idle() => {}
    }
    proxy.is_leaving.store(true, Ordering::Relaxed);
    proxy.connections.close();
    let _ = tokio::time::timeout(FAREWELL, proxy.connections.wait()).await;
    proxy.stop.cancel();
    let _ = tokio::time::timeout(DRAIN_MAX, proxy.connections.wait()).await;
    Ok(())
}

async fn listen(port: u16) -> io::Result<TcpListener> {
    // The second address is for kernels without IPv6.
    let addresses: [std::net::SocketAddr; 2] =
        [(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()];
    let listener = TcpListener::bind(&addresses[..]).await?;
    nix::sys::socket::listen(&listener, nix::sys::socket::Backlog::MAXCONN)?;
    Ok(listener)
}

//! `swarm dashboard`: web pages about a swarm, for the user who runs the command. It is a client of the Docker API.
//!
//! ```text
//!  daemon ──> mirror (one for all pages) ──┬──> pages (pure) ──> session ──websocket──> assets/app.js
//!     ^  └──> live (logs, plots, terminal) ┘                        │
//!     └────────────────────── action <──────────────────────────────┘
//! ```
//!
//! `server` hands out static files, which hold no data. Each open page has a `session`, which `access` guards. The session
//! renders the page's `route` whenever something changes, and the script patches the document to match.

mod access;
mod action;
mod live;
mod mirror;
mod pages;
mod route;
mod server;
mod session;
mod settings;
mod view;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use swarm_client::{Client, Endpoint};
use swarm_status::{ReadError, Snapshot};
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};

use access::Token;
use mirror::Mirror;

/// Why the dashboard did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The daemon can't be asked, or is no manager.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The port is taken or reserved.
    #[error("can't listen on {0}")]
    Listen(SocketAddr, #[source] io::Error),
}

/// What all pages share.
struct Dashboard {
    endpoint: Endpoint,
    token: Token,
    /// Has one receiver for each open page.
    mirror: watch::Sender<Mirror>,
    /// Asks the mirror to read the lists now.
    refresh: Notify,
}

/// Serves the dashboard on loopback for as long as the runtime lives. Returns the link that signs the user in.
pub async fn start(endpoint: Endpoint, port: Option<u16>) -> Result<String, StartError> {
    let wanted = SocketAddr::from((Ipv4Addr::LOCALHOST, port.unwrap_or(0)));
    let refused = |error| StartError::Listen(wanted, error);
    let listener = TcpListener::bind(wanted).await.map_err(refused)?;
    let address = listener.local_addr().map_err(refused)?;
    // Later failures appear on the pages, but a wrong endpoint should end the command.
    let mut client = Client::connect(&endpoint).await.map_err(ReadError::from)?;
    Snapshot::read_without_tasks(&mut client).await?;

    let (mirror, mut first_state) = watch::channel(Mirror::default());
    let dashboard =
        Arc::new(Dashboard { endpoint, token: Token::new(), mirror, refresh: Notify::new() });
    let link = format!("http://{address}/#token={}", dashboard.token.reveal());
    tokio::spawn(mirror::follow(dashboard.clone()));
    let _ = first_state.changed().await;
    tokio::spawn(server::serve(listener, dashboard));
    Ok(link)
}

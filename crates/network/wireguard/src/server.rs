//! The process: runs the tunnel, and applies the requests of one daemon after the other.

use std::io::{self, Write as _};

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{UnixListener, UnixStream};

use crate::protocol::{Reply, Request, send};
use crate::tunnel::{Preference, Tunnel};

/// Serves until there is neither a daemon nor a tunnel. Fails if the device is deleted, so that the next process
/// creates it again.
pub fn serve(control: std::os::unix::net::UnixListener, preference: Preference) -> io::Result<()> {
    control.set_nonblocking(true)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let control = UnixListener::from_std(control)?;
        // Makes this process the peer that later daemons see, instead of the daemon that created the socket.
        nix::sys::socket::listen(&control, nix::sys::socket::Backlog::MAXCONN)?;
        let mut server = Server { tunnel: None, preference };
        loop {
            let (daemon, _) = server.forward_until(control.accept()).await??;
            server.follow(daemon).await?;
            if server.tunnel.is_none() {
                return Ok(());
            }
        }
    })
}

struct Server {
    tunnel: Option<Tunnel>,
    preference: Preference,
}

impl Server {
    /// Returns when the daemon has disconnected.
    async fn follow(&mut self, daemon: UnixStream) -> io::Result<()> {
        let mut lines = BufReader::new(daemon).lines();
        while let Ok(Some(line)) = self.forward_until(lines.next_line()).await? {
            let reply: Reply = self.apply(&line).map_err(|error| error.to_string());
            if self.forward_until(send(lines.get_mut(), &reply)).await?.is_err() {
                break;
            }
        }
        Ok(())
    }

    async fn forward_until<T>(&mut self, event: impl Future<Output = T>) -> io::Result<T> {
        let Some(tunnel) = &mut self.tunnel else { return Ok(event.await) };
        tokio::select! {
            outcome = event => Ok(outcome),
            error = tunnel.run() => Err(error),
        }
    }

    fn apply(&mut self, request: &str) -> io::Result<()> {
        let Request::Configure(mut config) = serde_json::from_str(request)? else {
            self.tunnel.take().into_iter().for_each(Tunnel::close);
            return Ok(());
        };
        for peer in config.remove_duplicates() {
            let _ =
                writeln!(io::stderr(), "ignoring {}: its key or address is in use", peer.endpoint);
        }
        match &mut self.tunnel {
            Some(tunnel) => tunnel.configure(&config)?,
            None => self.tunnel = Some(Tunnel::open(&config, self.preference)?),
        }
        Ok(())
    }
}

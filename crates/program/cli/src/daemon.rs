//! The connection to a daemon, for the commands that the `docker` command line lacks.

use anyhow::bail;
use clap::Args;
use hyper::body::Bytes;
use swarm_daemon::Client;

/// The flag that names the daemon.
#[derive(Debug, Args)]
pub(crate) struct Daemon {
    /// Daemon socket to connect to
    #[arg(
        short = 'H',
        long,
        value_name = "socket",
        env = "DOCKER_HOST",
        default_value = "unix:///run/swarm.sock"
    )]
    host: String,
}

impl Daemon {
    /// Sends one request, and returns the body of the answer.
    pub(crate) fn post(
        &self,
        path: &str,
        header: Option<(&str, String)>,
        body: Bytes,
    ) -> anyhow::Result<Bytes> {
        let Some(socket) = self.host.strip_prefix("unix://") else {
            bail!("{}: only unix:// sockets are supported here; name one with --host", self.host);
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(Client::new(socket.into()).exchange(path, header, body))
    }
}

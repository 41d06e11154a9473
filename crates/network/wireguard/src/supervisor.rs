//! The daemon's side: keeps the process running while a tunnel is configured.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::Duration;

use swarm_base::Backoff;
use swarm_network::sidecar::{Connection, Launch};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use crate::protocol::{Reply, Request, SOCKET_FILE};
use crate::{Config, device};

/// The pause before a lost process is replaced: long enough for the kernel to free its port and its device.
const RESTART_DELAY_MIN: Duration = Duration::from_millis(100);
/// The pause doubles up to this while new processes fail.
const RESTART_DELAY_MAX: Duration = Duration::from_secs(5);
/// Further callers wait.
const QUEUE_MAX: usize = 4;

type Queued = (Request, oneshot::Sender<io::Result<()>>);

/// The handle of the node's WireGuard process. The process keeps running when this is dropped.
#[derive(Debug)]
pub struct Supervisor {
    requests: mpsc::Sender<Queued>,
}

impl Supervisor {
    /// Supervises the process whose socket is in `directory`, but leaves it alone until the first request. The
    /// directory is created when it is needed; an existing one must be closed to other users.
    pub fn start(directory: PathBuf, launch: Launch) -> Self {
        let (requests, queue) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(Driver { directory, launch, config: None, connection: None }.run(queue));
        Self { requests }
    }

    /// Makes the tunnel match `config`, in the running process or in a new one. The device is up when this returns.
    /// Peers that keep their keys keep their sessions. After an error, the previous configuration stays in effect.
    pub async fn configure(&self, config: Config) -> io::Result<()> {
        config.validate()?;
        self.request(Request::Configure(config)).await
    }

    /// Deletes the device, frees the port and ends the process, if there is one.
    pub async fn stop(&self) {
        if let Err(error) = self.request(Request::Stop).await {
            tracing::warn!(%error, "can't stop the WireGuard process");
        }
    }

    async fn request(&self, request: Request) -> io::Result<()> {
        let (reply, replied) = oneshot::channel();
        // If the driver has ended, waiting for the reply fails.
        let _ = self.requests.send((request, reply)).await;
        replied.await.map_err(io::Error::other)?
    }
}

struct Driver {
    directory: PathBuf,
    launch: Launch,
    /// The last configuration that a process accepted.
    config: Option<Config>,
    connection: Option<Connection>,
}

impl Driver {
    async fn run(mut self, mut queue: mpsc::Receiver<Queued>) {
        let mut backoff = Backoff::new(RESTART_DELAY_MIN, RESTART_DELAY_MAX);
        loop {
            tokio::select! {
                next = queue.recv() => {
                    let Some((request, reply)) = next else { return };
                    let _ = reply.send(self.apply(request).await);
                }
                config = self.until_missing(backoff.delay()) => {
                    match self.apply(Request::Configure(config)).await {
                        Ok(()) => backoff.reset(),
                        Err(error) => {
                            tracing::warn!(%error, "can't replace the WireGuard process");
                            backoff.grow();
                        }
                    }
                }
            }
        }
    }

    /// Returns the configuration when it has had no process for `delay`.
    async fn until_missing(&mut self, delay: Duration) -> Config {
        if let Some(connection) = &mut self.connection {
            connection.closed().await;
            tracing::warn!("the WireGuard process has ended");
            self.connection = None;
        }
        let Some(config) = &self.config else { return std::future::pending().await };
        sleep(delay).await;
        config.clone()
    }

    async fn apply(&mut self, request: Request) -> io::Result<()> {
        // The first attempt may reach a process that is about to end.
        let replied = match self.exchange(&request).await {
            Err(_) => {
                sleep(RESTART_DELAY_MIN).await;
                self.exchange(&request).await
            }
            replied => replied,
        };
        let done = replied.and_then(|reply| reply.map_err(io::Error::other));
        match request {
            Request::Configure(config) if done.is_ok() => self.config = Some(config),
            Request::Configure(_) => {}
            Request::Stop => {
                self.connection = None;
                if let Some(Config { netns, .. }) = self.config.take() {
                    tokio::task::spawn_blocking(move || device::delete_abandoned(&netns)).await?;
                }
            }
        }
        done
    }

    /// Keeps the connection only if the request succeeds. So a process without a tunnel ends, and one with a tunnel
    /// gets the last good configuration again.
    async fn exchange(&mut self, request: &Request) -> io::Result<Reply> {
        let connection = match self.connection.take() {
            None => self.connect(matches!(request, Request::Configure(_))).await?,
            connected => connected,
        };
        let Some(mut connection) = connection else { return Ok(Ok(())) };
        let reply = connection.exchange(request).await?;
        self.connection = reply.is_ok().then_some(connection);
        Ok(reply)
    }

    /// Connects to the running process, or to a new one if `launch` is set.
    async fn connect(&self, launch: bool) -> io::Result<Option<Connection>> {
        if launch {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        } else if !self.directory.exists() {
            return Ok(None);
        }
        Connection::open(&self.directory, SOCKET_FILE, launch.then_some(&self.launch)).await
    }
}

//! The images of a node's tasks: gets them from other nodes and from registries, and serves them to other nodes.
//!
//! `choice` decides which image a task runs, and `sources` gets one that the node lacks. `tracker` is the connection to
//! the leader, `inventory` lists the images for it, and `duties` does what the leader asks for. `standby` gets the
//! images that go with a standby.

mod choice;
mod duties;
mod inventory;
mod progress;
mod running;
mod sources;
mod standby;
mod tracker;

use std::sync::Arc;
use std::time::Duration;

use swarm_base::error::{Error, Result};
use swarm_blocking::{BlockingStream, blocking};
use swarm_engine::Engine;
use swarm_housekeeping::Housekeeper;
use swarm_image::{Digest, ImageStore};
use swarm_peer::{PeerStream, Peers};
use swarm_registry::{RegistryClient, RegistryConfig};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use running::Running;
pub(crate) use swarm_proto::images::locate_request::Purpose;
use tracker::Tracker;

/// How many images a node sends at once. Each takes a thread, and further readers go to other holders.
const SENDS_MAX: usize = 64;
/// How long a reader may take no data. It may be waiting for its disk.
const READER_PATIENCE: Duration = Duration::from_secs(60);

/// The images of a node's tasks. Clones share them.
#[derive(Clone)]
pub(crate) struct TaskImages {
    /// The engine's store, which marks what is added through it as fetched.
    store: ImageStore,
    registries: RegistryClient,
    peers: Peers,
    tracker: Tracker,
    running: Running,
    sends: Arc<Semaphore>,
    housekeeper: Housekeeper,
}

impl TaskImages {
    pub(crate) fn new(
        engine: &Engine,
        registries: RegistryConfig,
        peers: Peers,
        housekeeper: Housekeeper,
    ) -> Self {
        let store = engine.images().clone().for_swarm();
        Self {
            registries: RegistryClient::new(store.clone(), registries),
            store,
            peers,
            tracker: Tracker::default(),
            running: Running::default(),
            sends: Arc::new(Semaphore::new(SENDS_MAX)),
            housekeeper,
        }
    }

    pub(crate) fn reload(&self, registries: RegistryConfig) {
        self.registries.reload(registries);
    }

    /// Sends an image to the node `reader_id`, which the leader has allowed to read it.
    pub(crate) async fn send(self, reader_id: String, image_id: String, stream: PeerStream) {
        match self.send_image(&image_id, stream).await {
            Ok(()) => info!(node.id = reader_id, image.id = image_id, "sent an image"),
            Err(error) => {
                debug!(node.id = reader_id, image.id = image_id, %error, "failed to send an image")
            }
        }
    }

    async fn send_image(&self, image_id: &str, stream: PeerStream) -> Result<()> {
        let _permit = self.sends.try_acquire().map_err(|_| Error::system("too many readers"))?;
        let id = Digest::parse(image_id)?;
        let store = self.store.clone();
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let mut stream = BlockingStream::new(stream, READER_PATIENCE, cancel);
        blocking(move || {
            let sent = swarm_image_transfer::send(&store, &id, &mut stream);
            // A reader that has everything may have closed the stream already.
            let _ = stream.shutdown();
            sent
        })
        .await
    }
}

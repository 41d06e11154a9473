//! Images that leave the store: saved or pushed. Also logins, and registries that misbehave.

#[path = "transfer/credentials.rs"]
mod credentials;
#[path = "transfer/pull.rs"]
mod pull;
#[path = "transfer/push.rs"]
mod push;
#[path = "transfer/save.rs"]
mod save;
#[path = "support/support.rs"]
mod support;

use std::io::Cursor;
use std::path::PathBuf;

use support::archive::{Layer, docker_archive};
use swarm_base::error::Result;
use swarm_image::{Digest, ImageStore, Progress, Reference};
use swarm_registry::{PullRequest, PushRequest, RegistryAuth, RegistryClient, RegistryConfig};
use swarm_testkit::require_root;
use tempfile::TempDir;

struct Host {
    root: TempDir,
    images: ImageStore,
    client: RegistryClient,
}

impl Host {
    fn new() -> Self {
        pull::install_proxy();
        let root = TempDir::new().expect("temporary directory");
        let images = ImageStore::open(root.path()).expect("open");
        Self {
            root,
            client: RegistryClient::new(images.clone(), RegistryConfig::default()),
            images,
        }
    }

    async fn with(layers: &[Layer], tags: &[&str]) -> Self {
        let host = Self::new();
        host.load(docker_archive(layers, tags)).await.expect("loaded");
        host
    }

    async fn load(&self, archive: Vec<u8>) -> Result<()> {
        self.images.load(Cursor::new(archive), Progress::discard()).await.map(drop)
    }

    fn id(&self, name: &str) -> Digest {
        self.images.resolve(name).expect(name).id.clone()
    }

    /// The directories of an image's layers, top first.
    fn layers(&self, name: &str) -> Vec<PathBuf> {
        let diffs = self.images.lower_dirs(name).expect(name);
        diffs.iter().map(|diff| diff.parent().expect("a directory").to_owned()).collect()
    }

    async fn pull(&self, name: &str, auth: RegistryAuth) -> Result<()> {
        let request =
            PullRequest { reference: Reference::parse(name).expect(name), platform: None, auth };
        self.client.pull(request, &Progress::discard()).await.map(drop)
    }

    /// Pushes; returns the statuses, a line each.
    async fn push(&self, name: &str, auth: RegistryAuth) -> Result<String> {
        let request =
            PushRequest { reference: Reference::parse(name).expect(name), platform: None, auth };
        let (progress, mut lines) = Progress::channel();
        let pushed = async move { self.client.push(request, &progress).await };
        let read = async {
            let mut text = String::new();
            while let Some(line) = lines.recv().await {
                text += &line.status.or(line.aux.map(|aux| aux.to_string())).unwrap_or_default();
                text.push('\n');
            }
            text
        };
        let (pushed, text) = tokio::join!(pushed, read);
        pushed.map(|()| text)
    }
}

/// Two layers with every kind of member.
fn layers() -> [Layer; 2] {
    let long = format!("{}/file", "long".repeat(40));
    let lower = Layer::new()
        .directory("./usr/", 0o750)
        .file("./usr/a", b"first")
        .symlink("lib", "usr")
        .file("lib/b", b"through a link")
        .hard_link("usr/same", "usr/a")
        .file("../../outside", b"stays inside")
        .file(&long, &[7; 300_000])
        .file("empty", b"")
        .xattr_file("marked", "user.note", b"kept")
        .device("null", 1, 3)
        .fifo("pipe");
    [lower, Layer::new().file(".wh.pipe", b"a marker with content").file("usr/.wh..wh..opq", b"")]
}

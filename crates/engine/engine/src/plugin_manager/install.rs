//! `docker plugin create`, `install`, `upgrade` and `push`.
//!
//! A plugin is built in a scratch directory and renamed into place, so an interruption leaves nothing.

use std::fs::{self, File};
use std::io::{BufWriter, Read, Write, sink};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use swarm_archive::pack::{Source, pack_directory};
use swarm_archive::{decompress, layer};
use swarm_base::error::{Error, Result, io};
use swarm_blocking::blocking;
use swarm_docker_values::digest::HashingReader;
use swarm_files::durable;
use swarm_files::durable::ScratchDirectory;
use swarm_files::tree_removal::remove_tree;
use swarm_image::{Digest, Message, Progress, Reference};
use swarm_registry::{RegistryAuth, RegistryClient};
use tokio::io::AsyncRead;
use tokio_util::io::SyncIoBridge;

use super::PluginManager;
use super::lifecycle::stop;
use crate::plugin::config::{Config, Rootfs};
use crate::plugin::privileges;
use crate::plugin::privileges::Privilege;
use crate::plugin::settings::Settings;
use crate::plugin::store::{CONTENT, Content, Managed, Record, VERSION};

/// Real configs have a few kilobytes.
const CONFIG_BYTES_MAX: u64 = 1 << 20;

/// What to install or to upgrade to.
#[derive(Debug, Clone)]
pub struct InstallRequest {
    /// The plugin in its registry.
    pub remote: Reference,
    /// The credentials.
    pub auth: RegistryAuth,
    /// What the user allowed.
    pub granted: Vec<Privilege>,
}

/// A plugin's files in a scratch directory.
struct Draft {
    scratch: ScratchDirectory,
    config: Config,
    content: Content,
}

impl PluginManager {
    /// Creates a plugin from an archive with `config.json` and `rootfs`.
    pub async fn create(
        &self,
        name: &str,
        archive: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<()> {
        let name = local_name(name)?;
        self.plugins.check_free(&name)?;
        let manager = self.clone();
        let archive = SyncIoBridge::new(archive);
        blocking(move || {
            let draft = from_archive(manager.plugin_scratch()?, archive)?;
            let plugin = manager.plugins.add(draft.scratch.path(), draft.record(&name, &name))?;
            manager.publish("create", plugin.id.as_str(), &name);
            Ok(())
        })
        .await
    }

    /// The name that a plugin gets when it is installed: `wanted`, or else that of its repository.
    pub fn name_for(remote: &Reference, wanted: &str) -> Result<String> {
        match wanted {
            "" => {
                let tag = remote.tag().unwrap_or(swarm_docker_values::reference::DEFAULT_TAG);
                Ok(remote.name_only().with_tag(tag)?.familiar())
            }
            wanted => local_name(wanted),
        }
    }

    /// What a plugin in a registry asks for.
    pub async fn privileges(
        registry: &RegistryClient,
        remote: &Reference,
        auth: &RegistryAuth,
    ) -> Result<Vec<Privilege>> {
        let found = registry.open_plugin(remote, auth).await?;
        Ok(privileges::required(&Config::parse(&found.config)?))
    }

    /// Pulls a plugin. It stays disabled.
    pub async fn install(
        &self,
        registry: &RegistryClient,
        name: String,
        request: InstallRequest,
        progress: &Progress,
    ) -> Result<()> {
        self.plugins.check_free(&name)?;
        let draft = self.download_plugin(registry, &request, progress).await?;
        let record = draft.record(&name, &request.remote.to_string());
        let manager = self.clone();
        blocking(move || manager.plugins.add(draft.scratch.path(), record)).await?;
        self.publish("pull", &request.remote.familiar(), &name);
        Ok(())
    }

    /// Replaces the files and the config of a disabled plugin. Its ID, settings and volumes stay.
    pub async fn upgrade(
        &self,
        registry: &RegistryClient,
        name: &str,
        request: InstallRequest,
        progress: &Progress,
    ) -> Result<()> {
        let plugin = self.plugins.resolve(name)?;
        let mut supervisor = plugin.lock().await?;
        if plugin.read(|record| record.is_enabled) {
            let why = "plugin must be disabled before upgrading";
            return Err(Error::conflict(format!("{why}: plugin {} is enabled", plugin.name)));
        }
        stop(&mut supervisor).await;
        let draft = self.download_plugin(registry, &request, progress).await?;
        let upgraded = plugin.clone();
        let reference = request.remote.to_string();
        blocking(move || {
            let replaced = replace_content(&upgraded, draft, reference);
            upgraded.remove_other_content();
            replaced
        })
        .await?;
        self.publish("pull", &request.remote.familiar(), &plugin.name);
        Ok(())
    }

    /// Sends a plugin to the registry in its name. Stops when the reader of `progress` is dropped.
    pub async fn push(
        &self,
        registry: &RegistryClient,
        name: &str,
        auth: &RegistryAuth,
        progress: &Progress,
    ) -> Result<()> {
        let plugin = self.plugins.resolve(name)?;
        let Content { directory, config, layer, upper_layers } = plugin.record().content;
        let digests = [config, layer].into_iter().chain(upper_layers);
        let blobs = digests
            .map(|digest| (blob(&plugin.directory.join(&directory), &digest), digest))
            .collect();
        let name = Reference::parse(&plugin.name)?;
        tokio::select! {
            pushed = registry.push_plugin(&name, blobs, auth, progress) => pushed,
            () = progress.closed() => Err(Error::system("context canceled")),
        }
    }

    async fn download_plugin(
        &self,
        registry: &RegistryClient,
        request: &InstallRequest,
        progress: &Progress,
    ) -> Result<Draft> {
        let found = registry.open_plugin(&request.remote, &request.auth).await?;
        let config = Config::parse(&found.config)?;
        privileges::check(&config, &request.granted)?;
        let scratch = self.plugin_scratch()?;
        let (directory, name) = content_directory(&scratch)?;
        let layers = found.layers();
        let (layer, upper_layers) =
            layers.split_first().ok_or_else(|| Error::invalid("the plugin has no layers"))?;
        let content = Content {
            directory: name,
            config: store_blob(&directory, &found.config)?,
            layer: layer.clone(),
            upper_layers: upper_layers.to_vec(),
        };
        for (position, digest) in layers.iter().enumerate() {
            let file = blob(&directory, digest);
            if !file.exists() {
                found.download(position, file, progress).await?;
            }
        }
        let draft = blocking(move || {
            unpack_layers(&directory, &layers).map_err(io("unpack plugin"))?;
            Ok(Draft { scratch, config, content })
        })
        .await?;
        progress.send(Message::status(format!("Digest: {}", found.digest))).await;
        Ok(draft)
    }

    fn plugin_scratch(&self) -> Result<ScratchDirectory> {
        let scratch = self.plugins.scratch();
        // A plugin's root has set-user-ID programs.
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&scratch);
        made.and_then(|()| ScratchDirectory::new(&scratch)).map_err(io(scratch.display()))
    }
}

impl Draft {
    fn record(&self, name: &str, reference: &str) -> Record {
        Record {
            version: VERSION,
            name: name.to_owned(),
            reference: reference.to_owned(),
            is_enabled: false,
            timeout_seconds: 0,
            config: self.config.clone(),
            settings: Settings::of(&self.config),
            content: self.content.clone(),
        }
    }
}

fn replace_content(plugin: &Managed, draft: Draft, reference: String) -> Result<()> {
    let Draft { scratch, config, content } = draft;
    let name = &content.directory;
    durable::publish_directory(&scratch.path().join(name), &plugin.directory.join(name))
        .map_err(io("store plugin"))?;
    plugin.update(|record| {
        record.settings = record.settings.upgraded(&record.config, &config);
        (record.config, record.content, record.reference) = (config, content, reference);
    })
}

fn from_archive(scratch: ScratchDirectory, archive: impl Read + Send) -> Result<Draft> {
    let context = ScratchDirectory::new(scratch.path()).map_err(io("unpack plugin"))?;
    decompress(archive).and_then(|tar| layer::unpack(tar, context.path(), sink())).map_err(
        |error| {
            if durable::is_host_error(&error) {
                io("unpack plugin")(error)
            } else {
                Error::invalid(format!("failed to read from tar: {error}"))
            }
        },
    )?;
    // Either may be a link that leads to the host's files.
    let config = context.path().join("config.json");
    let rootfs = context.path().join("rootfs");
    if !fs::symlink_metadata(&config).is_ok_and(|file| file.is_file()) {
        return Err(Error::invalid("config not found"));
    }
    if !fs::symlink_metadata(&rootfs).is_ok_and(|directory| directory.is_dir()) {
        return Err(Error::invalid("no rootfs found"));
    }
    let mut text = Vec::new();
    let read =
        File::open(config).and_then(|file| file.take(CONFIG_BYTES_MAX).read_to_end(&mut text));
    read.map_err(io("read config.json"))?;
    let mut config = Config::parse(&text)?;
    let (directory, name) = content_directory(&scratch)?;
    let layer = pack(&rootfs, &directory)?;
    fs::rename(rootfs, directory.join("rootfs")).map_err(io("store plugin"))?;
    // Docker lists the digest of the compressed layer here.
    config.rootfs = Some(Rootfs { diff_ids: vec![layer.to_string()], kind: "layers".to_owned() });
    let text = serde_json::to_vec(&config).map_err(|error| io("encode config")(error.into()))?;
    let content = Content {
        directory: name,
        config: store_blob(&directory, &text)?,
        layer,
        upper_layers: Vec::new(),
    };
    drop(context);
    Ok(Draft { scratch, config, content })
}

/// Unpacks the layers in a directory of content into its root.
fn unpack_layers(content: &Path, layers: &[Digest]) -> std::io::Result<()> {
    let root = content.join("rootfs");
    let unpacked = content.join("layer");
    for digest in layers {
        fs::create_dir(&unpacked)?;
        fs::set_permissions(&unpacked, fs::Permissions::from_mode(0o755))?;
        layer::unpack(decompress(File::open(blob(content, digest))?)?, &unpacked, sink())?;
        if root.exists() {
            layer::merge(&unpacked, &root)?;
            remove_tree(&unpacked)?;
        } else {
            fs::rename(&unpacked, &root)?;
        }
    }
    Ok(())
}

/// Stores a root as the compressed layer that a push sends.
fn pack(rootfs: &Path, content: &Path) -> Result<Digest> {
    let failed = || io("pack plugin");
    let path = content.join("layer");
    let file = File::create_new(&path).map_err(failed())?;
    let mut output = GzEncoder::new(BufWriter::new(file), Compression::fast());
    pack_directory(&File::open(rootfs).map_err(failed())?, Source::Files, &mut output)?;
    output.finish().and_then(|mut file| file.flush()).map_err(failed())?;
    let hashed = File::open(&path).and_then(|file| HashingReader::new(file).finish());
    let (digest, _) = hashed.map_err(failed())?;
    fs::rename(path, blob(content, &digest)).map_err(failed())?;
    Ok(digest)
}

/// Creates a directory for content; returns its path and its name.
fn content_directory(scratch: &ScratchDirectory) -> Result<(PathBuf, String)> {
    let name = format!("{CONTENT}{}", hex::encode(rand::random::<[u8; 6]>()));
    let directory = scratch.path().join(&name);
    fs::create_dir_all(directory.join("blobs")).map_err(io("store plugin"))?;
    Ok((directory, name))
}

fn store_blob(content: &Path, bytes: &[u8]) -> Result<Digest> {
    let digest = Digest::of(bytes);
    fs::write(blob(content, &digest), bytes).map_err(io("store plugin"))?;
    Ok(digest)
}

fn blob(content: &Path, digest: &Digest) -> PathBuf {
    content.join("blobs").join(digest.hex())
}

fn local_name(name: &str) -> Result<String> {
    let reference = Reference::parse(name)?;
    if reference.digest().is_some() {
        return Err(Error::invalid("cannot use digest in plugin tag"));
    }
    Ok(reference.or_latest().familiar())
}

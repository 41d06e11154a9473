//! The archive of `docker save`: an OCI image layout that also has Docker's `manifest.json`.
//!
//! Docker writes the same since version 25, and every older version loads it. The lists of images come last, so an
//! archive that breaks off loads nothing.

use std::collections::{BTreeMap, HashMap};
use std::io::Write;

use serde_json::{Value, json};
use swarm_base::error::{Error, Result, io};
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use tar::{EntryType, Header};

use crate::outgoing::{OutgoingImage, OutgoingLayer};

const BLOCK: usize = 512;
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";

/// An archive that is being written.
pub(super) struct Layout<W> {
    output: W,
    /// The lengths of the blobs that are in the archive.
    written: HashMap<Digest, u64>,
    /// The entries of `index.json`.
    index: Vec<Value>,
    /// The entries of `manifest.json`.
    images: Vec<Value>,
    /// The top layer by repository and tag, for the file `repositories`.
    repositories: BTreeMap<String, BTreeMap<String, String>>,
}

impl<W: Write> Layout<W> {
    pub(super) fn begin(output: W) -> Result<Self> {
        let mut layout = Self {
            output,
            written: HashMap::new(),
            index: Vec::new(),
            images: Vec::new(),
            repositories: BTreeMap::new(),
        };
        for directory in ["blobs/", "blobs/sha256/"] {
            layout.header(EntryType::Directory, directory, 0)?;
        }
        Ok(layout)
    }

    pub(super) fn add(&mut self, image: &OutgoingImage, tags: &[Reference]) -> Result<()> {
        let layers = image.layers.iter().map(|layer| self.layer(layer));
        let layers: Vec<Value> = layers.collect::<Result<_>>()?;
        let config = self.blob(CONFIG, &image.config)?;
        let manifest = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers });
        let manifest = self.blob(MANIFEST, manifest.to_string().as_bytes())?;

        // The index has an entry for each tag, and one without a name for an image that has no tags.
        for name in tags {
            let tag = name.tag().unwrap_or_default();
            let mut named = manifest.clone();
            named["annotations"] = json!({
                "io.containerd.image.name": name.to_string(),
                "org.opencontainers.image.ref.name": tag,
            });
            self.index.push(named);
            if let Some(top) = image.layers.last() {
                let repository = self.repositories.entry(name.familiar_name()).or_default();
                repository.insert(tag.to_owned(), top.diff_id.hex().to_owned());
            }
        }
        self.index.extend(tags.is_empty().then_some(manifest));

        let tags: Vec<String> = tags.iter().map(Reference::familiar).collect();
        self.images.push(json!({
            "Config": path(&Digest::of(&image.config)),
            "RepoTags": (!tags.is_empty()).then_some(tags),
            "Layers": image.layers.iter().map(|layer| path(&layer.diff_id)).collect::<Vec<_>>(),
        }));
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<()> {
        let mut files = vec![
            (
                "index.json",
                json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": self.index }),
            ),
            ("manifest.json", json!(self.images)),
            ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" })),
        ];
        if !self.repositories.is_empty() {
            files.push(("repositories", json!(self.repositories)));
        }
        for (name, content) in files {
            self.file(name, format!("{content}\n").as_bytes())?;
        }
        self.write(&[0; 2 * BLOCK])
    }

    /// Adds a layer, unless another image has brought it; returns its descriptor.
    fn layer(&mut self, layer: &OutgoingLayer) -> Result<Value> {
        let digest = &layer.diff_id;
        if let Some(length) = self.written.get(digest) {
            return Ok(descriptor(LAYER, digest, *length));
        }
        let length = layer.length()?;
        self.header(EntryType::Regular, &path(digest), length)?;
        layer.write(&mut self.output)?;
        self.pad(length)?;
        self.written.insert(digest.clone(), length);
        Ok(descriptor(LAYER, digest, length))
    }

    fn blob(&mut self, media_type: &str, content: &[u8]) -> Result<Value> {
        let digest = Digest::of(content);
        let length = content.len() as u64;
        if self.written.insert(digest.clone(), length).is_none() {
            self.file(&path(&digest), content)?;
        }
        Ok(descriptor(media_type, &digest, length))
    }

    fn file(&mut self, name: &str, content: &[u8]) -> Result<()> {
        self.header(EntryType::Regular, name, content.len() as u64)?;
        self.write(content)?;
        self.pad(content.len() as u64)
    }

    /// Owners and times are fixed, so that the same images always give the same archive.
    fn header(&mut self, kind: EntryType, name: &str, length: u64) -> Result<()> {
        let mut header = Header::new_ustar();
        header.set_path(name).map_err(unsent)?;
        header.set_entry_type(kind);
        header.set_mode(if kind.is_dir() { 0o755 } else { 0o644 });
        header.set_size(length);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_cksum();
        self.write(header.as_bytes())
    }

    fn pad(&mut self, length: u64) -> Result<()> {
        let used = (length % BLOCK as u64) as usize;
        self.write(&[0; BLOCK][..(BLOCK - used) % BLOCK])
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.output.write_all(bytes).map_err(unsent)
    }
}

fn descriptor(media_type: &str, digest: &Digest, length: u64) -> Value {
    json!({ "mediaType": media_type, "digest": digest, "size": length })
}

fn path(digest: &Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

fn unsent(error: std::io::Error) -> Error {
    io("sending the archive")(error)
}

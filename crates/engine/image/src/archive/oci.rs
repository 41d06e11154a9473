//! OCI archives: `index.json` lists manifests by digest, and `blobs/sha256` holds the blobs.
//!
//! Names come from the annotations that containerd, buildkit and skopeo write. Of a multi-architecture index, only the
//! image for one platform is loaded.

use std::collections::HashMap;

use serde::Deserialize;
use swarm_base::error::{Error, Result};
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;

use super::found::Found;
use super::spool::Spool;
use crate::platform::Platform;

const INDEX: &str = "index.json";
/// Indexes can be nested; real ones are not nested deeper than this.
const DEPTH_MAX: usize = 4;
const CONTAINERD_NAME: &str = "io.containerd.image.name";
const REF_NAME: &str = "org.opencontainers.image.ref.name";
const ATTESTATION: &str = "vnd.docker.reference.type";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: Digest,
    platform: Option<PlatformEntry>,
    #[serde(default)]
    annotations: Option<HashMap<String, String>>,
}

#[derive(Deserialize)]
struct PlatformEntry {
    #[serde(default)]
    os: String,
    #[serde(default)]
    architecture: String,
    variant: Option<String>,
}

/// Reads the index's images.
pub(super) fn read(spool: &Spool, platform: &Platform) -> Result<Vec<Found>> {
    if !spool.has(INDEX) {
        return Err(Error::invalid("invalid archive: does not contain a manifest.json"));
    }
    let index: Manifest = spool.json(INDEX)?;
    let mut all: Vec<Found> = Vec::new();
    for entry in index.manifests.unwrap_or_default() {
        let names = name(&entry).into_iter().collect();
        all.extend(resolve(&entry, names, spool, platform, 0)?);
    }
    Ok(all)
}

fn resolve(
    entry: &Descriptor,
    names: Vec<Reference>,
    spool: &Spool,
    platform: &Platform,
    depth: usize,
) -> Result<Option<Found>> {
    if depth > DEPTH_MAX {
        return Err(Error::invalid("invalid archive: indexes are nested too deeply"));
    }
    let bytes = verified(&entry.digest, spool)?;
    let manifest: Manifest = serde_json::from_slice(&bytes).map_err(|e| {
        Error::invalid(format!("invalid archive: manifest {}: {e}", entry.digest)).with_source(e)
    })?;
    if let Some(manifests) = manifest.manifests {
        if manifest.config.is_some() || manifest.layers.is_some_and(|layers| !layers.is_empty()) {
            let why = "is both an index and an image manifest";
            return Err(Error::invalid(format!("invalid archive: {} {why}", entry.digest)));
        }
        // A multi-architecture archive may contain only some of the images in its index.
        let present = manifests
            .iter()
            .filter(|entry| spool.has(&blob(&entry.digest)) && !is_attestation(entry));
        return match best(present, platform) {
            Some(entry) => resolve(entry, names, spool, platform, depth + 1),
            None => Err(Error::invalid(format!("no image for {platform} in the archive"))),
        };
    }
    let (Some(config), Some(layers)) = (manifest.config, manifest.layers) else {
        return Err(Error::invalid(format!(
            "invalid archive: {} is not an image manifest",
            entry.digest
        )));
    };
    let config = verified(&config.digest, spool)?;
    Ok(Some(Found {
        config,
        layers: layers.iter().map(|layer| blob(&layer.digest)).collect(),
        names,
    }))
}

/// The entry that suits a platform best. Entries without a platform match any machine.
fn best<'a>(
    entries: impl Iterator<Item = &'a Descriptor>,
    platform: &Platform,
) -> Option<&'a Descriptor> {
    let fitting = entries.filter_map(|entry| Some((fit(entry, platform)?, entry)));
    fitting.reduce(|best, next| if next.0 > best.0 { next } else { best }).map(|(_, entry)| entry)
}

/// How well an entry suits a platform: higher is better. An entry without a platform ranks below all that match.
fn fit(entry: &Descriptor, platform: &Platform) -> Option<u32> {
    let Some(own) = &entry.platform else { return Some(0) };
    platform.accepts(&Platform {
        os: own.os.clone(),
        architecture: own.architecture.clone(),
        variant: own.variant.clone(),
    })
}

fn verified(digest: &Digest, spool: &Spool) -> Result<Vec<u8>> {
    let bytes = spool.read(&blob(digest))?;
    match Digest::of(&bytes) {
        got if got == *digest => Ok(bytes),
        got => Err(Error::invalid(format!("invalid archive: blob {digest} has digest {got}"))),
    }
}

fn blob(digest: &Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

fn name(entry: &Descriptor) -> Option<Reference> {
    let annotations = entry.annotations.as_ref()?;
    if let Some(full) = annotations.get(CONTAINERD_NAME) {
        return Reference::parse(full).ok().map(Reference::or_latest);
    }
    // According to the specification, this may be just a tag, which does not name an image.
    let short = annotations.get(REF_NAME).filter(|name| name.contains([':', '/']))?;
    Reference::parse(short).ok().map(Reference::or_latest)
}

fn is_attestation(entry: &Descriptor) -> bool {
    entry.annotations.as_ref().is_some_and(|annotations| annotations.contains_key(ATTESTATION))
}

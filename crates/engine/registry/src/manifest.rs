//! Manifests: the parts of an image in a registry, and the entries of an index that may suit a platform.

use serde::Deserialize;
use swarm_base::error::{Error, Result};
use swarm_image::{Digest, Platform};

pub(super) const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(super) const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub(super) const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
pub(super) const DOCKER_LIST: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
/// The supported media types.
pub(super) const ACCEPTED: [&str; 4] = [DOCKER_MANIFEST, DOCKER_LIST, OCI_MANIFEST, OCI_INDEX];

/// A manifest or an index.
#[derive(Debug)]
pub(super) enum Manifest {
    /// One image.
    Image(ImageManifest),
    /// One image per platform.
    Index(Vec<Descriptor>),
}

/// The parts of one image.
#[derive(Debug)]
pub(super) struct ImageManifest {
    pub(super) config: Descriptor,
    pub(super) layers: Vec<Descriptor>,
}

/// A reference to content.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Descriptor {
    pub(super) media_type: Option<String>,
    pub(super) digest: Digest,
    #[serde(default)]
    pub(super) size: u64,
    pub(super) platform: Option<PlatformEntry>,
}

/// The platform of an index entry.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct PlatformEntry {
    #[serde(default)]
    pub(super) os: String,
    #[serde(default)]
    pub(super) architecture: String,
    pub(super) variant: Option<String>,
    #[serde(rename = "os.version")]
    pub(super) os_version: Option<String>,
    #[serde(rename = "os.features")]
    pub(super) os_features: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Wire {
    schema_version: u32,
    media_type: Option<String>,
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

/// Parses a manifest; returns it with its media type.
pub(super) fn parse(bytes: &[u8]) -> Result<(String, Manifest)> {
    let wire: Wire = swarm_http::json::from_bytes(bytes)
        .map_err(|e| Error::system(format!("invalid manifest: {e}")).with_source(e))?;
    if wire.schema_version != 2 {
        return Err(Error::invalid(
            "support for Docker Image manifest version 2, schema 1 was removed; the image must be rebuilt",
        ));
    }
    let default = if wire.manifests.is_some() { OCI_INDEX } else { OCI_MANIFEST };
    let media_type = wire.media_type.filter(|kind| !kind.is_empty());
    let media_type = media_type.unwrap_or_else(|| default.to_owned());
    if !ACCEPTED.contains(&media_type.as_str()) {
        return Err(Error::invalid(format!("unsupported media type {media_type}")));
    }
    // A document that can be read both ways could show a scanner another image than it gives us.
    let is_index = [OCI_INDEX, DOCKER_LIST].contains(&media_type.as_str());
    let manifest = match (wire.manifests, wire.config, wire.layers.unwrap_or_default()) {
        (Some(manifests), None, layers) if is_index && layers.is_empty() => {
            Manifest::Index(manifests)
        }
        (None, Some(config), layers) if !is_index => {
            Manifest::Image(ImageManifest { config, layers })
        }
        _ => return Err(Error::system("invalid manifest: it is neither an image's nor an index")),
    };
    Ok((media_type, manifest))
}

/// The entries that may hold an image for `platform`, best match first. Entries that name no platform may match too, so
/// they follow those that name a suitable one.
pub(super) fn candidates(entries: Vec<Descriptor>, platform: &Platform) -> Vec<Descriptor> {
    let fit = |entry: &Descriptor| match entry.offered() {
        Some(offered) => platform.accepts(&offered),
        None => Some(0),
    };
    let readable = |entry: &Descriptor| {
        entry.media_type.as_deref().is_none_or(|kind| kind.is_empty() || ACCEPTED.contains(&kind))
    };
    let mut fitting: Vec<(u32, Descriptor)> = entries
        .into_iter()
        .filter(readable)
        .filter_map(|entry| Some((fit(&entry)?, entry)))
        .collect();
    // The sort is stable: of equal matches the first wins, as indexes list their author's preference first.
    fitting.sort_by_key(|(fit, _)| std::cmp::Reverse(*fit));
    fitting.into_iter().map(|(_, entry)| entry).collect()
}

/// Docker's refusal of an index without an image for `platform`.
pub(super) fn no_match(platform: &Platform) -> Error {
    Error::not_found(format!("no matching manifest for {platform} in the manifest list entries"))
}

impl Descriptor {
    /// The platform that an index names for this entry. Some indexes have an empty one instead of none.
    pub(super) fn offered(&self) -> Option<Platform> {
        let named =
            |entry: &&PlatformEntry| !(entry.os.is_empty() && entry.architecture.is_empty());
        self.platform.as_ref().filter(named).map(PlatformEntry::platform)
    }
}

impl PlatformEntry {
    fn platform(&self) -> Platform {
        Platform {
            os: self.os.clone(),
            architecture: self.architecture.clone(),
            variant: self.variant.clone().filter(|variant| !variant.is_empty()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(byte: u8, platform: &str) -> Descriptor {
        let mut parts = platform.split('/').map(str::to_owned);
        let platform = PlatformEntry {
            os: parts.next().unwrap_or_default(),
            architecture: parts.next().unwrap_or_default(),
            variant: parts.next(),
            os_version: None,
            os_features: None,
        };
        Descriptor {
            media_type: None,
            digest: Digest::of(&[byte]),
            size: 0,
            platform: Some(platform),
        }
    }

    #[test]
    fn the_best_entries_come_first() {
        let unnamed = Descriptor { platform: None, ..entry(5, "") };
        let foreign = Descriptor { media_type: Some("text/plain".into()), ..unnamed.clone() };
        let entries = [
            foreign,
            unnamed,
            entry(6, ""),
            entry(0, "linux/arm/v6"),
            entry(1, "linux/arm/v7"),
            entry(2, "linux/amd64"),
            entry(3, "windows/amd64"),
            entry(4, "unknown/unknown"),
        ];
        for (platform, expect) in [
            ("linux/amd64", [2, 5, 6].as_slice()),
            ("linux/arm/v7", &[1, 0, 5, 6]),
            ("linux/arm/v6", &[0, 5, 6]),
            ("linux/s390x", &[5, 6]),
        ] {
            let found = candidates(entries.to_vec(), &Platform::parse(platform).expect("valid"));
            let found: Vec<Digest> = found.into_iter().map(|entry| entry.digest).collect();
            let expect: Vec<Digest> = expect.iter().map(|byte| Digest::of(&[*byte])).collect();
            assert_eq!(found, expect, "{platform}");
        }
    }

    #[test]
    fn manifests_are_read_as_go_reads_them() {
        for good in [
            r#"{"schemaVersion":2,"mediaType":"","config":{"digest":DIGEST,"size":null},"layers":null}"#,
            r#"{"SchemaVersion":2,"Config":{"Digest":DIGEST}}"#,
            r#"{"schemaVersion":2,"manifests":[{"digest":DIGEST,"platform":{"os":null}}]}"#,
        ] {
            let good = good.replace("DIGEST", &format!(r#""{}""#, Digest::of(b"")));
            parse(good.as_bytes()).expect(&good);
        }
    }

    #[test]
    fn invalid_manifests_are_refused() {
        for bad in [
            "",
            "{}",
            r#"{"schemaVersion":1}"#,
            r#"{"schemaVersion":2}"#,
            r#"{"schemaVersion":2,"mediaType":"x","layers":[]}"#,
            r#"{"schemaVersion":2,"config":{"digest":"sha256:../../etc"},"layers":[]}"#,
            r#"{"schemaVersion":2,"manifests":[],"layers":[BLOB]}"#,
            r#"{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","manifests":[]}"#,
            r#"{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","config":BLOB}"#,
        ] {
            let bad = bad.replace("BLOB", &format!(r#"{{"digest":"{}"}}"#, Digest::of(b"")));
            assert!(parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}

//! Checks without a registry that a digest stands for an image, by the manifests that another node has stored.

use swarm_base::error::{Error, Result};
use swarm_image::{Digest, Image, Platform};

use crate::manifest::{Manifest, candidates, parse};

/// Succeeds if a pull of `digest` for `platform` could have found `image`. `manifests` has the manifest with that digest
/// and, if that is an index, the entry that was selected. Nested indexes are not followed.
pub fn check_manifests(
    manifests: &[Vec<u8>],
    digest: &Digest,
    platform: &Platform,
    image: &Image,
) -> Result<()> {
    let find = |digest: &Digest| {
        let bytes = manifests.iter().take(2).find(|bytes| Digest::of(bytes) == *digest)?;
        Some(parse(bytes).ok()?.1)
    };
    let is_of_image = |manifest: Option<Manifest>| matches!(manifest, Some(Manifest::Image(manifest)) if manifest.config.digest == image.id);
    let is_proven = match find(digest) {
        Some(Manifest::Index(entries)) => {
            let entries = candidates(entries, platform);
            // A pull takes the best entry that names a platform. Only without one does it look at configs.
            match entries.first().filter(|best| best.offered().is_some()) {
                Some(best) => is_of_image(find(&best.digest)),
                None => {
                    let selected = manifests.get(1).map(|bytes| Digest::of(bytes));
                    let entry =
                        entries.iter().find(|entry| Some(&entry.digest) == selected.as_ref());
                    platform.accepts_config(&image.platform())
                        && is_of_image(entry.and_then(|entry| find(&entry.digest)))
                }
            }
        }
        manifest => is_of_image(manifest),
    };
    if is_proven {
        return Ok(());
    }
    Err(Error::invalid(format!("no manifest shows that {digest} is the image {}", image.id)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn image(architecture: &str, author: &str) -> Image {
        let config = json!({"architecture": architecture, "os": "linux", "author": author, "rootfs": {"type": "layers"}});
        Image::parse(config.to_string().as_bytes()).expect("a config")
    }

    fn manifest(image: &Image) -> Vec<u8> {
        json!({"schemaVersion": 2, "config": {"digest": image.id}}).to_string().into_bytes()
    }

    fn index(entries: &[(&Image, &str)]) -> Vec<u8> {
        let entry = |(image, architecture): &(&Image, &str)| {
            let os = if architecture.is_empty() { "" } else { "linux" };
            json!({"digest": Digest::of(&manifest(image)), "platform": {"os": os, "architecture": architecture}})
        };
        let entries: Vec<_> = entries.iter().map(entry).collect();
        json!({"schemaVersion": 2, "manifests": entries}).to_string().into_bytes()
    }

    #[test]
    fn only_the_image_that_a_pull_would_find_is_proven() {
        let right = image("amd64", "a");
        let forged = image("amd64", "b");
        let arm = image("arm64", "a");
        let named = index(&[(&arm, "arm64"), (&right, "amd64"), (&forged, "")]);
        let unnamed = index(&[(&arm, ""), (&right, "")]);
        let single = manifest(&right);
        for (case, top, sent, image, expect) in [
            ("one manifest", &single, vec![single.clone()], &right, true),
            ("another config", &single, vec![single.clone()], &forged, false),
            ("another manifest", &single, vec![manifest(&forged)], &forged, false),
            ("no manifest", &single, vec![], &right, false),
            ("an index", &named, vec![named.clone(), single.clone()], &right, true),
            ("another platform", &named, vec![named.clone(), manifest(&arm)], &arm, false),
            ("a worse entry", &named, vec![named.clone(), manifest(&forged)], &forged, false),
            ("no platforms", &unnamed, vec![unnamed.clone(), single.clone()], &right, true),
            ("its other platform", &unnamed, vec![unnamed.clone(), manifest(&arm)], &arm, false),
            ("not in it", &unnamed, vec![unnamed.clone(), manifest(&forged)], &forged, false),
        ] {
            let platform = Platform::parse("linux/amd64").expect("a platform");
            let checked = check_manifests(&sent, &Digest::of(top), &platform, image);
            assert_eq!(checked.is_ok(), expect, "{case}");
        }
    }
}

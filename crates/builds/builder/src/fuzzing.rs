//! Fuzz targets for the list of steps in a cache from a registry, and for `--change`.

use crate::portable::listing;
use crate::{ImageConfig, apply_changes};

/// A check that must hold for any bytes, and panics if it does not.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] =
    &[("cache_listing", cache_listing), ("image_changes", image_changes)];

/// The list in an image's config is refused, or survives a round trip.
fn cache_listing(data: &[u8]) {
    let Ok(config) = serde_json::from_slice::<ImageConfig>(data) else { return };
    if let Ok(steps) = listing::read(&config) {
        let mut written = ImageConfig::new();
        listing::write(&mut written, &steps);
        assert_eq!(listing::read(&written).expect("a list that was written"), steps);
    }
}

/// The input is the instructions of `docker commit --change`.
fn image_changes(data: &[u8]) {
    let _ = apply_changes(Default::default(), &[String::from_utf8_lossy(data).into_owned()]);
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;

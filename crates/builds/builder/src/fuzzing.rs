//! The fuzz target for the list of steps in a cache from a registry.

use crate::ImageConfig;
use crate::portable::listing;

/// A check that must hold for any bytes, and panics if it does not.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] = &[("cache_listing", cache_listing)];

/// The list in an image's config is refused, or survives a round trip.
fn cache_listing(data: &[u8]) {
    let Ok(config) = serde_json::from_slice::<ImageConfig>(data) else { return };
    if let Ok(steps) = listing::read(&config) {
        let mut written = ImageConfig::new();
        listing::write(&mut written, &steps);
        assert_eq!(listing::read(&written).expect("a list that was written"), steps);
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;

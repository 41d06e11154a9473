//! Fuzz targets for templates.

use crate::evaluate::OUTPUT_BYTES_MAX;
use crate::{Context, Sources};

/// Runs on arbitrary bytes and panics if an invariant does not hold.
pub type Target = fn(&[u8]);

/// The targets with their names.
pub const TARGETS: &[(&str, Target)] = &[("template", template)];

/// A template either fails or expands within its limit.
fn template(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let context = Context {
        service_name: "web".to_owned(),
        service_labels: [("tier", "front"), ("zone", "")].map(|(k, v)| (k.into(), v.into())).into(),
        node_hostname: "worker-1".to_owned(),
        task_slot: "3".to_owned(),
        ..Context::default()
    };
    let sources = Sources { secrets: [("key", data)].into(), ..Sources::default() };
    for expanded in [context.expand(text), context.expand_payload(text, &sources)].iter().flatten()
    {
        assert!(expanded.len() <= OUTPUT_BYTES_MAX.max(text.len()));
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;

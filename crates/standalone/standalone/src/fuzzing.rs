//! Fuzz targets for input from users and stores.

use std::collections::BTreeMap;

use swarm_http::json::{self, Object};

use crate::api::read_filters;
use crate::container_config::Wishes;
use crate::discovery::{HostPort, Source, entries, read};
use crate::scheduler::{Expression, Request};

/// A property that must hold for any input. It panics if it does not.
pub type Target = fn(&[u8]);

/// The targets, by name.
pub const TARGETS: &[(&str, Target)] = &[
    ("discovery_entry", discovery_entry),
    ("discovery_file", discovery_file),
    ("discovery_url", discovery_url),
    ("expression", expression),
    ("standalone_container", container),
    ("standalone_filters", filters),
];

/// The first line is a constraint or an affinity, such as `region==us*`, the second is a name.
fn expression(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let (text, name) = text.split_once('\n').unwrap_or((text, "us-east"));
    if let Ok(expression) = Expression::parse(text) {
        let _ = expression.holds([name]);
        assert!(text.starts_with(&expression.key) && text.ends_with(&expression.value));
    }
}

/// Engines from a file: each address, when formatted, parses to the same engine again.
fn discovery_file(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    for entry in read(text).into_iter().flatten() {
        assert_eq!(HostPort::parse(&entry.to_string()), Ok(entry));
    }
}

/// The same property for an engine from a store.
fn discovery_entry(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    for entry in entries(&[text.to_owned()]) {
        assert_eq!(HostPort::parse(&entry.to_string()), Ok(entry));
    }
}

/// A discovery argument, such as `consul://host:8500/path`.
fn discovery_url(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let _ = Source::parse(text, &BTreeMap::new());
}

/// The body of a create request. Its options must survive a round trip through the labels, so that the container can be
/// recreated.
fn container(body: &[u8]) {
    let take = |body: &[u8]| {
        let mut body = Object::from_text(json::check(body).ok()?.text).ok()?;
        let wishes = Wishes::take(&mut body).ok()?;
        Some((wishes, body))
    };
    let Some((wishes, body)) = take(body) else { return };
    let again = take(body.to_string().as_bytes());
    assert_eq!(again.map(|(wishes, _)| wishes).as_ref(), Some(&wishes), "{body}");
    let _ = Request::of(&body, wishes);
}

/// The `filters` query parameter of list requests.
fn filters(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let _ = read_filters(text);
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;

//! Where an option holds: what follows the `@` in the name of its label.

use super::{RouteName, parse_prefix};

/// A place, and all below it.
#[derive(Debug, Clone, Default)]
pub(super) struct Scope {
    /// `None` stands for all hosts of the service.
    pub(super) host: Option<String>,
    pub(super) prefix: String,
}

impl Scope {
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text.starts_with('/') {
            return Some(Self { host: None, prefix: parse_prefix(text)? });
        }
        let RouteName { host, prefix } = RouteName::parse(text).ok()?;
        Some(Self { host: Some(host), prefix })
    }

    pub(super) fn is_everywhere(&self) -> bool {
        self.host.is_none() && self.prefix.is_empty()
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.host == other.host && self.prefix.eq_ignore_ascii_case(&other.prefix)
    }

    pub(super) fn has_host(&self, host: &str) -> bool {
        self.host.as_ref().is_none_or(|own| stands_for(own, host))
    }

    pub(super) fn contains(&self, route: &RouteName) -> bool {
        self.has_host(&route.host) && is_within(&route.prefix, &self.prefix)
    }

    /// Of the scopes that contain a route, the one with the greatest value wins.
    pub(super) fn narrowness(&self) -> (usize, Option<bool>) {
        (self.prefix.len(), self.host.as_ref().map(|host| !host.starts_with('*')))
    }
}

/// A wildcard stands for one label, as in the proxy.
pub(super) fn stands_for(pattern: &str, host: &str) -> bool {
    let parent = host.split_once('.').map(|(_, parent)| parent);
    pattern == host || (parent.is_some() && pattern.strip_prefix("*.") == parent)
}

/// Whether `path` is `prefix` or below it. Case does not count, as in the proxy.
pub(super) fn is_within(path: &str, prefix: &str) -> bool {
    path.split_at_checked(prefix.len()).is_some_and(|(start, rest)| {
        start.eq_ignore_ascii_case(prefix) && (rest.is_empty() || rest.starts_with('/'))
    })
}

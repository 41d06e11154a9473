//! Whether a router tracks connections.
//!
//! Only a connection to a virtual IP needs tracking, but nothing else tells its answers from other packets. So a router
//! tracks everything from its network's first virtual IP on. Until then connections take no room in the kernel's table,
//! and TCP from other nodes goes from the tunnel straight to its container's link.

use super::entry::{Entries, Key};
use super::ingress::{TCP, UDP};
use super::sets::{Field, SIZES, Set, UNROUTED, UNTRACKED};

/// The sets that hold the [`exemptions`].
pub(crate) const SETS: [Set; 2] = [UNTRACKED, UNROUTED];

/// Whether a router may stop tracking. Only a new one has no connection that has outlasted its virtual IP.
pub(crate) fn may_stop(found: &Entries, planned: &Entries) -> bool {
    found.is_empty() && !is_needed(planned)
}

/// The entries that turn tracking off. Without them a router tracks, which is always correct.
pub(crate) fn exemptions() -> Entries {
    [(UNTRACKED, TCP), (UNTRACKED, UDP), (UNROUTED, TCP)]
        .map(|(set, protocol)| set.element(&[Field::Protocol(protocol)], &[]))
        .into()
}

/// Whether these entries of a router have a virtual IP.
pub(crate) fn is_needed(entries: &Entries) -> bool {
    entries.keys().any(|key| matches!(key, Key::Element(set, _) if *set.shape == SIZES))
}

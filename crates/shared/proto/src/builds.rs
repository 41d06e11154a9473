//! Combines a manager's own image of some name with what the leader knows of all managers. Either of the two may do this.

use crate::images::Build;
use crate::v1::{LocalImage, Platform};

/// What the managers have under a name.
#[derive(Debug, Clone, Default)]
pub struct Found {
    /// The image that got the name last. Its ID is empty if it has come from a registry.
    pub image: Option<LocalImage>,
    /// A manager that can't be asked has, or may have, a newer build.
    pub is_incomplete: bool,
    /// A node has pulled the tag from its registry.
    pub is_pulled: bool,
    /// The hostnames of the managers that could not be asked.
    pub silent_managers: Vec<String>,
    /// The hostnames of the managers that gave the name to another build while they were out of touch with the leader.
    pub passed_over_managers: Vec<String>,
}

impl Found {
    /// Combines the image of the client's manager with the leader's answer.
    pub fn new(own: Option<LocalImage>, mut build: Build) -> Self {
        let own = own
            .map(|own| LocalImage { tagged_at_nanos: build.order_of(own.tagged_at_nanos), ..own });
        // The leader hears of a manager's changes a moment later, so a tie goes to the manager's own image.
        let others_nanos = build.tagged_at_nanos.max(build.lost_at_nanos);
        let is_newest = |own: &LocalImage| {
            own.tagged_at_nanos >= others_nanos || (own.id == build.id && build.lost_at_nanos == 0)
        };
        let own = own.filter(is_newest).map(|own| LocalImage {
            tagged_at_nanos: own.tagged_at_nanos.max(others_nanos),
            ..own
        });
        Self {
            is_incomplete: own.is_none() && build.lost_at_nanos > 0,
            is_pulled: build.is_pulled,
            silent_managers: std::mem::take(&mut build.silent_managers),
            passed_over_managers: std::mem::take(&mut build.passed_over_managers),
            image: own.or_else(|| build.into_image()),
        }
    }
}

impl Build {
    /// The order of the naming that has this time on its manager's clock.
    fn order_of(&self, tagged_at_nanos: u64) -> u64 {
        let known = self.namings.iter().find(|it| it.tagged_at_nanos == tagged_at_nanos);
        match (known, self.namings.iter().map(|it| it.order).max()) {
            (Some(known), _) => known.order,
            // The manager has just built without a leader, which has yet to hear of that.
            (None, Some(last)) if !self.silent_managers.is_empty() => {
                tagged_at_nanos.max(last.saturating_add(1))
            }
            // An older leader goes by the clocks.
            (None, _) => tagged_at_nanos,
        }
    }

    /// The image that the leader has found, if any.
    pub fn into_image(self) -> Option<LocalImage> {
        (!self.id.is_empty()).then(|| LocalImage {
            id: self.id,
            platform: Some(Platform { architecture: self.architecture, os: "linux".to_owned() }),
            is_requested: false,
            tagged_at_nanos: self.tagged_at_nanos,
        })
    }
}

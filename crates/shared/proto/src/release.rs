//! What the record of a release says of its version.

use crate::releases::{Release, release::State};

impl Release {
    /// Whether all steps have succeeded, but a site has failed its visitors and has not been seen to work since.
    pub fn is_broken(&self) -> bool {
        self.state() == State::Deployed && !self.failing_sites.is_empty()
    }

    /// Whether the release is deployed, and not broken.
    pub fn has_succeeded(&self) -> bool {
        self.state() == State::Deployed && self.failing_sites.is_empty()
    }
}

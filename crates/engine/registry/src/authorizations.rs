//! Which server gets which `Authorization` header while requests for one repository are redirected.

use reqwest::Url;
use reqwest::header::HeaderValue;

/// The headers for a registry and for the servers to which it redirects.
#[derive(Debug, Clone, Default)]
pub(super) struct Authorizations {
    /// The registry, and the one to which it has moved. They get what the user's credentials have yielded.
    pub(super) own: Vec<Url>,
    pub(super) header: Option<HeaderValue>,
    /// Another registry that serves some of the requests, with its anonymous token.
    pub(super) other: Option<(Url, HeaderValue)>,
}

impl Authorizations {
    pub(super) fn is_own(&self, url: &Url) -> bool {
        self.own.iter().any(|own| own.origin() == url.origin())
    }

    pub(super) fn header_for(&self, url: &Url) -> Option<HeaderValue> {
        if self.is_own(url) {
            return self.header.clone();
        }
        let (other, header) = self.other.as_ref()?;
        (other.origin() == url.origin()).then(|| header.clone())
    }
}

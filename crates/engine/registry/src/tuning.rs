//! The daemon's flags for transfers: how many run at once, and how often they are tried.

/// The limits of each pull and push.
#[derive(Debug, Clone, Copy)]
pub struct Transfers {
    /// How many layers are downloaded at once.
    pub downloads_max: usize,
    /// How many layers are uploaded at once.
    pub uploads_max: usize,
    /// How often the download of a layer is tried.
    pub download_attempts_max: u32,
}

/// dockerd's defaults.
impl Default for Transfers {
    fn default() -> Self {
        Self { downloads_max: 3, uploads_max: 5, download_attempts_max: 5 }
    }
}

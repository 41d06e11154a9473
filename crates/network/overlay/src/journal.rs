//! The frames that led to the view, in a file. A daemon that restarts without its managers continues from them.
//!
//! The file is a header and then frames, each after its length. A change appends one frame, so it costs no more than its
//! own size. The file describes the state of the kernel, which a power cut erases, so it is not synced.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;

use prost::Message as _;
use swarm_base::file::{self, Durability};
use swarm_proto::endpoints::Frame;

use crate::view::{Changes, OverlayView};

/// Contains the version of the format. A file with another header is ignored.
const HEADER: &[u8] = b"swarm overlay journal 1\n";

/// The file is written anew when the appended frames outgrow both this and the rest of it.
const APPENDED_BYTES_MIN: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    /// None if the next change must write the file anew.
    file: Option<File>,
    bytes_left: usize,
}

impl Journal {
    /// Reads the view. The incomplete frame of a killed daemon is left out.
    pub(crate) fn open(path: PathBuf) -> (Self, OverlayView) {
        let mut view = OverlayView::default();
        let content = fs::read(&path).unwrap_or_default();
        let mut rest = content.strip_prefix(HEADER).unwrap_or_default();
        while let Ok(frame) = Frame::decode_length_delimited(&mut rest) {
            view.apply(frame);
        }
        (Self { path, file: None, bytes_left: 0 }, view)
    }

    /// Applies a frame to the view, and records it.
    pub(crate) fn apply(&mut self, view: &mut OverlayView, frame: Frame) -> Changes {
        let bytes = frame.encode_length_delimited_to_vec();
        let changes = view.apply(frame);
        self.bytes_left = self.bytes_left.saturating_sub(bytes.len());
        let file = self.file.take().filter(|_| self.bytes_left > 0);
        let appended = file.and_then(|mut file| file.write_all(&bytes).ok().map(|()| file));
        self.file = appended.or_else(|| self.rewrite_or_remove(view));
        changes
    }

    /// Records that the view has lost a network.
    pub(crate) fn forget(&mut self, view: &OverlayView) {
        self.file = self.rewrite_or_remove(view);
    }

    fn rewrite_or_remove(&mut self, view: &OverlayView) -> Option<File> {
        if !view.networks.is_empty() {
            match self.rewrite(view) {
                Ok(file) => return Some(file),
                Err(error) => {
                    tracing::warn!(path = %self.path.display(), %error, "can't save the endpoints");
                }
            }
        }
        // Without the file, the next daemon leaves the kernel as it is. With an outdated one, it would undo changes.
        let _ = fs::remove_file(&self.path);
        None
    }

    fn rewrite(&mut self, view: &OverlayView) -> io::Result<File> {
        let mut content = HEADER.to_vec();
        for frame in view.frames() {
            frame.encode_length_delimited(&mut content)?;
        }
        file::replace(&self.path, &content, 0o600, Durability::ProcessCrash)?;
        self.bytes_left = content.len().max(APPENDED_BYTES_MIN);
        File::options().append(true).open(&self.path)
    }
}

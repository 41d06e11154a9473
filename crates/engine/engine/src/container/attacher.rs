//! The clients that attach to a container, and the streams that they want.

use tokio::net::UnixStream;
use tokio::sync::oneshot;

/// Which of a container's streams to attach to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AttachOptions {
    /// Write to its standard input.
    pub stdin: bool,
    /// Read its standard output.
    pub stdout: bool,
    /// Read its standard error.
    pub stderr: bool,
}

/// A client that attached before the container started.
#[derive(Debug)]
pub(crate) struct Attacher {
    pub(super) options: AttachOptions,
    pub(super) connection: oneshot::Sender<UnixStream>,
}

//! Work that blocks, such as packing an archive or copying a volume, and the streams that it reads and writes.
//!
//! [`on_thread`], [`blocking`] and [`aside`] keep such work off the runtime's workers. On its thread, a [`Waiter`]
//! waits for futures, a [`BlockingStream`] uses a connection to another node, and a [`Cancellable`] reader ends the
//! work early. [`frame`] puts messages on any stream of bytes. [`user_path`] has the calls that may never return.

mod cancel;
pub mod frame;
mod stream;
pub mod user_path;
mod work;

pub use cancel::{Cancellable, Waiter};
pub use stream::BlockingStream;
pub use work::{Interrupted, aside, blocking, on_thread, to_completion};

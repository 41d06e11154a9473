//! The HTTP/2 windows of connections between members.
//!
//! A stream carries at most one window in each round trip. A window takes memory only while its reader lags behind.

/// Linux lets a TCP connection have as much under way, so a stream is about as fast as its connection at any distance.
/// A tunnel's window is no larger, so a leader that passes a tunnel on can take all that its ends have sent.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// A stream that nobody reads, such as the logs for a stopped client, takes its window out of this one. Fifteen of
/// them still leave room for heartbeats and all other calls.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 * STREAM_WINDOW_BYTES;
/// The largest frame that a client accepts. Each frame costs the server a system call, in which TLS writes up to 64 KiB.
pub(crate) const FRAME_BYTES_MAX: u32 = 60 << 10;

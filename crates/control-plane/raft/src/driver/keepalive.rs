//! Keeps a follower in the leader's quorum while the raft thread installs a snapshot.
//!
//! A large snapshot takes longer than an election timeout. If the leader needs this follower for its majority, it would
//! step down and fail all pending writes. So another thread repeats a heartbeat response in the meantime.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use super::{Outgoing, Transport};

/// After this many ticks the follower falls silent, since its disk may hang.
const TICKS_MAX: usize = 300;

/// Sends a message once per tick until it is dropped.
pub(super) struct Keepalive {
    _stop: Sender<()>,
}

impl Keepalive {
    pub(super) fn start(transport: Arc<dyn Transport>, message: Outgoing, tick: Duration) -> Self {
        let (stop, stopped) = mpsc::channel();
        let repeat = move || {
            for _ in 0..TICKS_MAX {
                if stopped.recv_timeout(tick) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
                transport.send(vec![message.clone()]);
            }
        };
        // Without the thread, the worst result is an election.
        let _ = std::thread::Builder::new().name("raft-keepalive".to_owned()).spawn(repeat);
        Self { _stop: stop }
    }
}

//! Upgraded connections, such as those of `docker exec` and `docker attach`: copies bytes both ways.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::{Bounds, Target};

/// Size of the copy buffer.
const PIECE_BYTES: usize = 16 << 10;
/// A target is lost if it does not answer a ping this soon after its connection ended. Busy ones are much faster.
const PING: Bounds = Bounds { time: Duration::from_secs(5), bytes: 64 << 10 };

/// Whether a connection ended because the far side was lost, and not because it was done.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cut(Arc<AtomicBool>);

impl Cut {
    pub(crate) fn is_cut(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(super) fn set(&self, is_cut: bool) {
        self.0.store(is_cut, Ordering::Release);
    }
}

/// Copies both ways until both sides have ended. A killed process closes its connections just like one that is done, so
/// the far side is pinged before the client sees the end.
pub(super) async fn join(client: OnUpgrade, far: OnUpgrade, watched: Option<(Target, Cut)>) {
    let (client, far) = match tokio::try_join!(client, far) {
        Ok((client, far)) => (client, far),
        Err(error) => return tracing::debug!(%error, "a connection upgrade failed"),
    };
    let (mut from_client, mut to_client) = tokio::io::split(TokioIo::new(client));
    let (mut from_far, mut to_far) = tokio::io::split(TokioIo::new(far));
    let up = async {
        match copy(&mut from_client, &mut to_far).await {
            Err(Broken::Reading(error)) => Err(error),
            // A side that no longer reads may still send.
            Ok(()) | Err(Broken::Writing(_)) => {
                let _ = to_far.shutdown().await;
                Ok(())
            }
        }
    };
    let down = async {
        let copied = copy(&mut from_far, &mut to_client).await;
        if let Some((target, cut)) = watched {
            let is_lost = match copied {
                Ok(()) => target.ping(PING).await.is_err(),
                Err(Broken::Reading(_)) => true,
                Err(Broken::Writing(_)) => false,
            };
            cut.set(is_lost);
        }
        match copied {
            Ok(()) => to_client.shutdown().await,
            Err(Broken::Reading(error) | Broken::Writing(error)) => Err(error),
        }
    };
    if let Err(error) = tokio::try_join!(up, down) {
        tracing::debug!(%error, "an upgraded connection broke");
    }
}

/// Which side of a copy failed.
enum Broken {
    Reading(io::Error),
    Writing(io::Error),
}

/// Copies one direction to its end.
async fn copy(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> Result<(), Broken> {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let length = from.read(&mut piece).await.map_err(Broken::Reading)?;
        if length == 0 {
            return Ok(());
        }
        to.write_all(&piece[..length]).await.map_err(Broken::Writing)?;
        to.flush().await.map_err(Broken::Writing)?;
    }
}

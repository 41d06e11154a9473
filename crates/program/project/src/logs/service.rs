//! Reads the log of one service, for commands that choose and print its lines themselves.

use std::time::{SystemTime, UNIX_EPOCH};

use futures::StreamExt as _;
use swarm_client::{Client, Endpoint};
use tokio_util::codec::FramedRead;

use super::records::{Decoder, Line};
use super::{Records, line_of};
use crate::Error;

/// Which part of a log the manager sends.
#[derive(Debug, Clone, Copy)]
pub struct Window {
    /// Whether new lines follow.
    pub follow: bool,
    /// How many of each task's last lines; `None` for all.
    pub tail: Option<u32>,
    /// The time of the first line.
    pub since: Option<SystemTime>,
}

/// The lines of all tasks of a service. Unless they are followed, they are sorted by their times.
pub struct ServiceLog {
    records: Records,
    /// Whether a warning has said that lines are missing.
    pub is_incomplete: bool,
}

impl ServiceLog {
    /// `service` is a name or an ID.
    pub async fn open(endpoint: &Endpoint, service: &str, window: Window) -> Result<Self, Error> {
        Ok(Self { records: records(endpoint, service, window).await?, is_incomplete: false })
    }

    /// The next line. The wait may be cancelled.
    pub async fn next_line(&mut self) -> Option<Line> {
        loop {
            match line_of(self.records.next().await?) {
                Some(line) => return Some(line),
                None => self.is_incomplete = true,
            }
        }
    }
}

pub(super) async fn records(
    endpoint: &Endpoint,
    service: &str,
    window: Window,
) -> Result<Records, Error> {
    let since = window.since.and_then(|at| at.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    let path = format!(
        "/services/{service}/logs?stdout=1&stderr=1&timestamps=1&details=1&follow={}&tail={}&since={}.{:09}",
        window.follow,
        window.tail.map_or_else(|| "all".to_owned(), |count| count.to_string()),
        since.as_secs(),
        since.subsec_nanos(),
    );
    let stream = Client::connect(endpoint).await?.stream(&path).await?;
    Ok(FramedRead::new(stream, Decoder::default()).boxed())
}

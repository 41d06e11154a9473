//! Offers a new server the sandboxes again that it could not serve, such as for lack of files or memory. Their
//! containers are running, so no caller gets the error.

use std::time::Duration;

use swarm_base::Backoff;
use tokio::time::Instant;

use super::Driver;
use crate::protocol::Request;

/// The pause before the first retry. It doubles each time.
const DELAY_MIN: Duration = Duration::from_millis(200);
/// Each retry runs `nft`, and a container waits no longer than this once the cause is gone.
const DELAY_MAX: Duration = Duration::from_secs(5);

/// The sandboxes that a server has refused.
#[derive(Default)]
pub(super) struct Refused {
    ids: Vec<String>,
    retries: u32,
    /// When the next retry is due; none if there are no such sandboxes.
    pub(super) due: Option<Instant>,
}

impl Refused {
    pub(super) fn add(&mut self, id: String) {
        self.ids.push(id);
        let delay = Backoff::new(DELAY_MIN, DELAY_MAX).doubled(self.retries);
        self.due = Some(Instant::now() + delay);
    }
}

impl Driver {
    pub(super) async fn retry_refused(&mut self) {
        let Some(connection) = &mut self.connection else { return };
        let Refused { ids, retries, .. } = std::mem::take(&mut connection.refused);
        connection.refused.retries = retries.saturating_add(1);
        for id in ids {
            let Some(sandbox) = self.sandboxes.get(&id) else { continue };
            match connection.exchange(&Request::Set(id.clone(), sandbox.clone())).await {
                Ok(Ok(())) => {
                    tracing::info!(container.id = id, "the DNS server serves a container")
                }
                Ok(Err(_)) => connection.refused.add(id),
                // The next server gets all sandboxes.
                Err(_) => {
                    self.connection = None;
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixListener;

    use tokio::sync::mpsc;
    use tokio::time::timeout;

    use super::*;
    use crate::protocol::Reply;
    use crate::{Sandbox, Supervisor};

    /// A server that refuses the sandbox `bad` twice, and reports each sandbox that it is offered.
    fn serve(socket: OwnedFd, offered: &mpsc::UnboundedSender<String>) {
        let (daemon, _) = UnixListener::from(socket).accept().expect("the daemon");
        let mut refusals = 0..2;
        for line in BufReader::new(&daemon).lines().map_while(Result::ok) {
            let mut reply: Reply = Ok(());
            if let Request::Set(id, _) = serde_json::from_str(&line).expect("a request") {
                if id == "bad" && refusals.next().is_some() {
                    reply = Err("too many open files".into());
                }
                let _ = offered.send(id);
            }
            let _ = writeln!(&daemon, "{}", serde_json::json!(reply));
        }
    }

    #[tokio::test]
    async fn a_refused_sandbox_is_offered_until_it_is_served() {
        let directory = tempfile::tempdir().expect("a directory");
        let (sender, mut offered) = mpsc::unbounded_channel();
        let launch = move |socket| {
            let sender = sender.clone();
            std::thread::spawn(move || serve(socket, &sender));
            tokio::process::Command::new("true").spawn()
        };
        let sandboxes = ["bad", "good"].map(|id| (id.to_owned(), Sandbox::default()));
        let _supervisor =
            Supervisor::start(directory.path().into(), sandboxes.into(), Box::new(launch));
        for expect in ["bad", "good", "bad", "bad"] {
            let next = timeout(DELAY_MAX * 4, offered.recv()).await.expect("an offer");
            assert_eq!(next.as_deref(), Some(expect));
        }
        assert!(timeout(DELAY_MIN * 6, offered.recv()).await.is_err());
    }
}

//! Carries the connections of child processes to the daemon, each in a session of a shared login.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{BufReader, copy_buf};
use tokio::net::{UnixListener, UnixStream};

use super::Logins;
use crate::ssh;

/// The size of a pipe's buffer. Images pass through here.
const BUFFER_BYTES: usize = 64 << 10;
/// Accepting fails while the process has no free descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn serve(listener: UnixListener, logins: &Arc<Logins>) -> Infallible {
    loop {
        match listener.accept().await {
            // After a failure, `ssh` has printed the cause, and the child reports its lost connection.
            Ok((child, _)) => drop(tokio::spawn(relay(child, logins.clone()))),
            Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
}

/// Ends with the daemon's output. The child may end its input earlier, as `docker exec` does.
async fn relay(mut child: UnixStream, logins: Arc<Logins>) -> io::Result<u64> {
    let (_seat, mut command) = logins.seat().await?;
    let (_ssh, stream) = ssh::start(&mut command)?;
    let (from_daemon, mut to_daemon) = stream.into_inner();
    let (from_child, mut to_child) = child.split();
    let upload = async move {
        let mut from_child = BufReader::with_capacity(BUFFER_BYTES, from_child);
        let _ = copy_buf(&mut from_child, &mut to_daemon).await;
        drop(to_daemon);
        std::future::pending::<Infallible>().await
    };
    let mut from_daemon = BufReader::with_capacity(BUFFER_BYTES, from_daemon);
    tokio::select! {
        result = copy_buf(&mut from_daemon, &mut to_child) => result,
        never = upload => match never {},
    }
}

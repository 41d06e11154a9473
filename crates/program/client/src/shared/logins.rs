//! The logins of one command. A connection gets a session of one that has room; only otherwise is there a new login.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::process::Command;
use tokio::sync::Mutex;

use super::directory::Directory;
use super::master::Master;
use crate::address::Ssh;

/// By default, sshd allows ten sessions for each login. It still counts those that have only just ended.
const SESSIONS_MAX: usize = 8;

#[derive(Debug)]
pub(crate) struct Logins {
    target: Ssh,
    /// Held during a login, so that only one asks the user at a time.
    state: Mutex<State>,
    /// After `state`, so that it outlives the masters.
    directory: Directory,
}

#[derive(Debug, Default)]
struct State {
    open: Vec<Login>,
    /// How many masters were started. A killed one leaves its socket, so each gets a new name.
    started: u64,
}

#[derive(Debug)]
struct Login {
    master: Master,
    /// Each session holds a clone.
    seat: Seat,
}

/// Counts as a session of a login until it is dropped.
#[derive(Debug, Clone, Default)]
pub(crate) struct Seat(Arc<()>);

impl Logins {
    pub(super) fn new(target: Ssh, directory: Directory) -> Self {
        Self { target, state: Mutex::default(), directory }
    }

    /// Where child processes connect.
    pub(super) fn socket(&self) -> PathBuf {
        self.directory.path().join("docker.sock")
    }

    pub(crate) fn docker_host(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    /// Reserves a session, and returns the command that opens it. Logs in if that is necessary.
    pub(crate) async fn seat(&self) -> io::Result<(Seat, Command)> {
        let mut state = self.state.lock().await;
        while let Some(index) = state.open.iter().position(Login::has_room) {
            if state.open[index].master.is_alive(&self.target).await {
                return Ok(state.open[index].session(&self.target));
            }
            state.open.remove(index);
        }
        let login = Login { master: self.log_in(&mut state).await?, seat: Seat::default() };
        let session = login.session(&self.target);
        state.open.push(login);
        Ok(session)
    }

    async fn log_in(&self, state: &mut State) -> io::Result<Master> {
        let has_users = state.open.iter().any(|login| matches!(login.master, Master::Users));
        if !has_users && let Some(master) = Master::of_user(&self.target).await? {
            return Ok(master);
        }
        state.started += 1;
        Master::start(&self.target, self.directory.path().join(state.started.to_string())).await
    }
}

impl Login {
    fn has_room(&self) -> bool {
        let sessions = Arc::strong_count(&self.seat.0) - 1;
        sessions < SESSIONS_MAX
    }

    fn session(&self, target: &Ssh) -> (Seat, Command) {
        let mut command = target.dial(&self.master.session_options());
        // A session ends at SIGINT even if that was ignored, so it leaves the terminal's foreground group.
        command.process_group(0);
        (self.seat.clone(), command)
    }
}

//! One login: a master process of OpenSSH, through which other `ssh` processes open sessions.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use crate::address::Ssh;
use crate::ssh;

/// Becomes the command in its arguments, and ends that once its own input ends without a line.
///
/// The master must stay in the terminal's foreground group to ask for passwords, so it gets each Ctrl-C. It keeps
/// ignoring a signal that was ignored at its start, and so does the `ssh` of a `ProxyJump`.
const SUPERVISOR: &str = r#"
trap '' INT QUIT
exec 3<&0 </dev/null
(trap '' HUP TERM; read -r line <&3 || kill $$) >/dev/null 2>&1 &
exec "$@" 3<&-
"#;
/// How often to look for the socket that a master creates once it has logged in.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) enum Master {
    /// The one at the user's `ControlPath`. It is not ours to end.
    Users,
    Own(Process),
}

/// Dropping it ends the login.
#[derive(Debug)]
pub(super) struct Process {
    ssh: Child,
    socket: PathBuf,
}

impl Master {
    /// The user's master, if it runs, or if the user's configuration starts one that outlives a command.
    pub(super) async fn of_user(target: &Ssh) -> io::Result<Option<Self>> {
        let settings = ask(target, "-G").await?.unwrap_or_default();
        if setting(&settings, "controlpath").is_none() {
            return Ok(None);
        }
        if !Self::Users.is_alive(target).await && starts_lasting_master(&settings) {
            let mut first = target.dial(&[]);
            first.stdin(Stdio::null()).stdout(Stdio::null());
            let status = first.status().await.map_err(ssh::not_started)?;
            if !status.success() {
                return Err(ssh::ended(status));
            }
        }
        Ok(Self::Users.is_alive(target).await.then_some(Self::Users))
    }

    /// Logs in. There is no time limit, since a user may be typing.
    pub(super) async fn start(target: &Ssh, socket: PathBuf) -> io::Result<Self> {
        let mut options =
            ["-N", "-oControlMaster=yes", "-oControlPersist=no", "-S"].map(OsString::from).to_vec();
        options.push(socket.clone().into());
        let ssh = Command::new("sh")
            .args(["-c", SUPERVISOR, "sh", "ssh"])
            .args(target.arguments(&options))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .map_err(ssh::not_started)?;
        let mut process = Process { ssh, socket };
        while !process.socket.exists() {
            if let Some(status) = process.exit_status() {
                return Err(ssh::ended(status));
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        Ok(Self::Own(process))
    }

    pub(super) async fn is_alive(&mut self, target: &Ssh) -> bool {
        match self {
            Self::Users => matches!(ask(target, "-Ocheck").await, Ok(Some(_))),
            Self::Own(process) => process.exit_status().is_none(),
        }
    }

    /// The options with which `ssh` opens a session through this master.
    pub(super) fn session_options(&self) -> Vec<OsString> {
        // If the server refuses the session, `ssh` logs in by itself. It can't ask then, since it is in the background.
        let mut options = vec!["-oControlMaster=no".into(), "-oBatchMode=yes".into()];
        if let Self::Own(process) = self {
            options.extend(["-S".into(), process.socket.clone().into()]);
        }
        options
    }
}

impl Process {
    pub(super) fn socket(&self) -> &Path {
        &self.socket
    }

    fn exit_status(&mut self) -> Option<ExitStatus> {
        let status = self.ssh.try_wait().ok()??;
        // The supervisor must not signal an ID that another process may get.
        if let Some(mut supervisor) = self.ssh.stdin.take() {
            let _ = supervisor.write_all(b"\n");
        }
        Some(status)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Waiting closes the supervisor's input first. Its SIGTERM lets `ssh` restore the terminal after a prompt.
        if self.exit_status().is_none() {
            let _ = self.ssh.wait();
        }
    }
}

/// The output of an `ssh` that makes no connection; `None` if it fails.
async fn ask(target: &Ssh, option: &str) -> io::Result<Option<String>> {
    let mut command = tokio::process::Command::new("ssh");
    command.args(target.arguments(&[option.into()])).stdin(Stdio::null());
    let output = command.process_group(0).kill_on_drop(true).output().await;
    let output = output.map_err(ssh::not_started)?;
    Ok(output.status.success().then(|| String::from_utf8_lossy_owned(output.stdout)))
}

/// A value in the output of `ssh -G`, unless it turns the setting off.
pub(super) fn setting<'a>(settings: &'a str, name: &str) -> Option<&'a str> {
    let value = settings.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    (!["no", "false", "none"].contains(&value)).then_some(value)
}

fn starts_lasting_master(settings: &str) -> bool {
    setting(settings, "controlmaster").is_some() && setting(settings, "controlpersist").is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_master_that_persists_is_left_to_the_users_configuration() {
        for (settings, expected) in [
            ("controlmaster auto\ncontrolpersist 600", true),
            ("controlmaster true\ncontrolpersist yes", true),
            ("controlmaster auto\ncontrolpersist no", false),
            ("controlmaster false\ncontrolpersist 600", false),
            ("", false),
        ] {
            assert_eq!(starts_lasting_master(settings), expected, "{settings}");
        }
    }
}

//! Runs scripts as root on a machine, and talks to its daemon, through one SSH login.
//!
//! Scripts, passwords and requests all travel on standard input. So no command line shows them, and the user's login
//! shell, which may be fish or csh, has only one plain command to parse.

use std::net::IpAddr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarm_base::log::shown;
use swarm_client::{Client, ShellLogin};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader,
};
use tokio::process::{Child, ChildStdin};

use crate::sudo::Sudo;
use crate::target::Target;

/// Runs the first line of its input as a script, which gets the rest.
const SHELL: &str = r#"sh -c 'read -r script && eval "$(printf %b "$script")"'"#;
/// Precedes a script's output. A login shell may print a greeting before it.
const MARK: &str = "--- swarm ---\n";
const PRELUDE: &str = "set -eu; umask 022; cd /; \
    export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin";
const DIAL: &str = include_str!("scripts/dial.sh");

/// A package manager may first wait for the updates that a new server installs.
const SCRIPT_TIME_MAX: Duration = Duration::from_secs(20 * 60);
const LOGIN_TIME_MAX: Duration = Duration::from_secs(60);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
const COMPLAINT_LINES_MAX: usize = 8;
const COMPLAINT_CHARS_MAX: usize = 300;

/// A machine on which the user has logged in, and may act as root.
pub(crate) struct Machine {
    pub(crate) target: Target,
    /// The user that has logged in.
    pub(crate) user: String,
    /// The machine's own address at which the login has arrived.
    pub(crate) arrival: Option<IpAddr>,
    login: ShellLogin,
    privilege: Privilege,
}

/// How a script becomes root.
enum Privilege {
    Own,
    Sudo,
    SudoWithPassword(String),
}

impl Machine {
    /// Logs in. `ssh` and `sudo` may ask questions on the terminal, so connect to one machine at a time.
    pub(crate) async fn connect(target: &Target, sudo: &mut Sudo) -> anyhow::Result<Self> {
        let login = ShellLogin::open(&target.url()).await.context("can't log in")?;
        let mut machine = Self {
            target: target.clone(),
            user: String::new(),
            arrival: None,
            login,
            privilege: Privilege::Own,
        };
        let script = r#"id -u; id -un; set -- ${SSH_CONNECTION:-}; echo "${3:-}""#;
        let answer = machine.run_for(LOGIN_TIME_MAX, script, &[][..]).await?;
        let mut lines = answer.lines();
        let is_root = lines.next() == Some("0");
        machine.user = lines.next().unwrap_or_default().to_owned();
        machine.arrival =
            lines.next().and_then(|it| it.parse().ok()).map(|it: IpAddr| it.to_canonical());
        if !is_root {
            machine.find_sudo(sudo).await.with_context(|| {
                format!("the user {} needs to become root with sudo", shown(&machine.user, 100))
            })?;
        }
        Ok(machine)
    }

    async fn find_sudo(&mut self, sudo: &mut Sudo) -> anyhow::Result<()> {
        if self.run("command -v sudo").await.is_err() {
            bail!("sudo is not installed; log in as root instead");
        }
        self.privilege = Privilege::Sudo;
        let Err(refusal) = self.run_for(LOGIN_TIME_MAX, ":", &[][..]).await else { return Ok(()) };
        let password = match sudo.password(&self.target) {
            Ok(password) => password,
            Err(error) if sudo.was_interrupted() => return Err(error.into()),
            Err(_) => bail!("{refusal}, and there is no terminal on which to ask for a password"),
        };
        // If the password is wrong, sudo takes the next line for a second attempt. So no script follows here.
        let (mut check, input) =
            self.start_command("sudo -k -S -p '' true", &format!("{password}\n")).await?;
        drop(input);
        let complaint = read(check.stderr.take()).await;
        if !check.wait().await?.success() {
            bail!("{}", last_lines(&complaint));
        }
        self.privilege = Privilege::SudoWithPassword(password);
        Ok(())
    }

    /// Whether the login shell prints text even for a command, which the `docker` command can't get past.
    pub(crate) async fn has_greeting(&self) -> anyhow::Result<bool> {
        let (mut ssh, _input) = self.start_command("true", "").await?;
        Ok(!read(ssh.stdout.take()).await.is_empty())
    }

    /// Whether the user that has logged in is root.
    pub(crate) fn is_root(&self) -> bool {
        matches!(self.privilege, Privilege::Own)
    }

    /// The addresses that this computer finds for the machine's name. They differ from its own behind a NAT.
    pub(crate) async fn dialled_addresses(&self) -> Vec<IpAddr> {
        let Some(host) = self.login.host_name().await else { return Vec::new() };
        let found = tokio::net::lookup_host((host, 0)).await;
        found.into_iter().flatten().map(|address| address.ip()).collect()
    }

    /// Runs a script of `sh -eu`, and returns its output. An error has the last lines of its standard error.
    pub(crate) async fn run(&self, script: &str) -> anyhow::Result<String> {
        self.run_for(SCRIPT_TIME_MAX, script, &[][..]).await
    }

    /// Like [`run`](Self::run). There is no time limit, since the input may be large and the link slow.
    pub(crate) async fn run_with_input(
        &self,
        script: &str,
        mut input: impl AsyncRead + Unpin,
    ) -> anyhow::Result<String> {
        let (mut ssh, mut pipe) = self.start(script).await?;
        let send = async move {
            // If the script ends early, its own complaint says why.
            let _ =
                tokio::io::copy_buf(&mut BufReader::with_capacity(1 << 18, &mut input), &mut pipe)
                    .await;
        };
        let ((), output, complaint) =
            tokio::join!(send, read(ssh.stdout.take()), read(ssh.stderr.take()));
        let status = ssh.wait().await?;
        match output.split_once(MARK) {
            Some((_, output)) if status.success() => Ok(output.to_owned()),
            _ if !complaint.trim().is_empty() => Err(anyhow!(last_lines(&complaint))),
            // Some images of cloud providers answer a login as root with advice.
            None if !output.trim().is_empty() => Err(anyhow!(last_lines(&output))),
            _ => Err(anyhow!("ssh has ended with {status}")),
        }
    }

    async fn run_for(&self, limit: Duration, script: &str, input: &[u8]) -> anyhow::Result<String> {
        let outcome = tokio::time::timeout(limit, self.run_with_input(script, input)).await;
        outcome
            .map_err(|_| anyhow!("a command has not ended within {}", swarm_base::shown(limit)))?
    }

    /// A connection to the machine's own daemon.
    pub(crate) async fn client(&self) -> anyhow::Result<Client> {
        let (mut ssh, input) = self.start(DIAL).await?;
        let mut output = BufReader::new(ssh.stdout.take().expect("the output is a pipe"));
        let mut greeting = Vec::new();
        let mut limited = (&mut output).take(OUTPUT_BYTES_MAX);
        while !greeting.ends_with(MARK.as_bytes()) {
            if limited.read_until(b'\n', &mut greeting).await? == 0 {
                bail!("can't reach the daemon: {}", last_lines(&read(ssh.stderr.take()).await));
            }
        }
        // The process ends when the client closes its input.
        tokio::spawn(ssh.wait_with_output());
        Ok(Client::over_stream(self.target.url(), tokio::io::join(output, input)).await?)
    }

    /// Gets a document from the machine's own daemon.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        Ok(self.client().await?.get(path).await?)
    }

    /// Posts a document to the machine's own daemon.
    pub(crate) async fn post(&self, path: &str, body: &Value) -> anyhow::Result<Value> {
        Ok(self.client().await?.post(path, Some(body)).await?)
    }

    /// Starts a script that runs for as long as the caller keeps it. Its output begins with a greeting.
    pub(crate) async fn start(&self, script: &str) -> anyhow::Result<(Child, ChildStdin)> {
        let line = on_one_line(&format!("{PRELUDE}\nprintf '%s' '{MARK}'\n{script}"));
        // With `-k`, sudo ignores an earlier password. So it always reads as many lines as it did at first.
        let (command, input) = match &self.privilege {
            Privilege::Own => (SHELL.to_owned(), line),
            Privilege::Sudo => (format!("sudo -k -n {SHELL}"), line),
            Privilege::SudoWithPassword(password) => {
                (format!("sudo -k -S -p '' {SHELL}"), format!("{password}\n{line}"))
            }
        };
        self.start_command(&command, &input).await
    }

    async fn start_command(
        &self,
        command: &str,
        input: &str,
    ) -> anyhow::Result<(Child, ChildStdin)> {
        let mut ssh = self.login.command(command);
        ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut ssh = ssh.spawn().context("can't run ssh")?;
        let mut pipe = ssh.stdin.take().expect("the input is a pipe");
        // If `ssh` has ended already, its output says why.
        let _ = pipe.write_all(input.as_bytes()).await;
        Ok((ssh, pipe))
    }
}

/// Encodes a script for `printf %b`.
fn on_one_line(script: &str) -> String {
    script.replace('\\', r"\\").replace('\n', r"\n") + "\n"
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> String {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        let _ = pipe.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await;
    }
    String::from_utf8_lossy_owned(bytes)
}

/// The end of a program's complaint, which must not control the user's terminal.
fn last_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let last = &lines[lines.len().saturating_sub(COMPLAINT_LINES_MAX)..];
    last.iter().map(|line| shown(line, COMPLAINT_CHARS_MAX)).collect::<Vec<_>>().join("\n    ")
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::Command;

    use super::*;

    #[test]
    fn a_script_arrives_unchanged_and_gets_the_rest_of_the_input() {
        let script = "printf '%s\\n' 'a\\nb \\c \"$c\" %s'\ncat";
        let mut shell = Command::new("sh");
        shell.args(["-c", SHELL]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = shell.spawn().expect("sh");
        let input = on_one_line(script) + "rest";
        shell.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("write");
        let output = shell.wait_with_output().expect("the output").stdout;
        assert_eq!(String::from_utf8_lossy(&output), "a\\nb \\c \"$c\" %s\nrest");
    }
}

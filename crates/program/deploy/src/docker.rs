//! Runs the `docker` command against one daemon.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::fs::symlink;
use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, ensure};
use swarm_client::Endpoint;
use tempfile::TempDir;

use crate::private_file::PrivateFile;
use crate::stack::{Lookup, Service, Stack};
use crate::warn;

/// The flags that name a file, and that file's name in `DOCKER_CERT_PATH`.
const TLS_FILES: [(&str, &str); 3] =
    [("--tlscacert", "ca.pem"), ("--tlscert", "cert.pem"), ("--tlskey", "key.pem")];

/// The default has no daemon.
#[derive(Default)]
pub(crate) struct Docker {
    flags: Vec<OsString>,
    /// Whether `docker stack deploy` has the flag, as found by `check`.
    has_detach: bool,
}

impl Docker {
    pub(crate) fn new(endpoint: &Endpoint) -> Self {
        Self { flags: endpoint.docker_flags(), has_detach: false }
    }

    /// A program that takes the global flags of `docker`.
    pub(crate) fn program(&self, name: &str) -> Command {
        let mut command = Command::new(name);
        if !self.flags.is_empty() {
            // The user's variables may describe another daemon. Unlike missing ones, empty ones override a `.env` too.
            for (flag, variable) in [("--host", "DOCKER_HOST"), ("--context", "DOCKER_CONTEXT")] {
                command.env(variable, self.value(flag).unwrap_or_default());
            }
            command.env("DOCKER_TLS_VERIFY", "");
        }
        command.args(&self.flags).stdin(Stdio::null());
        command
    }

    /// Puts the TLS flags into the variables too, since some versions of Compose give buildx nothing else. The result must
    /// outlive the command.
    pub(crate) fn export_tls(&self, command: &mut Command) -> io::Result<Option<TempDir>> {
        if !self.flags.iter().any(|flag| flag == "--tlsverify") {
            return Ok(None);
        }
        let directory = tempfile::tempdir()?;
        for (flag, name) in TLS_FILES {
            if let Some(file) = self.value(flag) {
                symlink(std::path::absolute(file)?, directory.path().join(name))?;
            }
        }
        command.env("DOCKER_TLS_VERIFY", "1").env("DOCKER_CERT_PATH", directory.path());
        Ok(Some(directory))
    }

    fn value(&self, flag: &str) -> Option<&OsStr> {
        self.flags.iter().skip_while(|it| *it != flag).nth(1).map(OsString::as_os_str)
    }

    pub(crate) fn command(&self, words: &[&str]) -> Command {
        let mut command = self.program("docker");
        command.args(words);
        command
    }

    /// Fails with the command's own message.
    pub(crate) fn run(&self, words: &[&str]) -> anyhow::Result<Output> {
        let output = self.command(words).output().context("can't run the docker command")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(output)
    }

    /// Has `docker` read the whole stack, so that it won't refuse a later stage.
    pub(crate) fn check(&mut self, stack: &Stack) -> anyhow::Result<()> {
        ensure!(
            self.mentions(&["stack", "--help"], "  config ")?,
            "this command needs version 23 or later of the docker command, which is in the package docker-ce-cli"
        );
        self.has_detach = self.mentions(&["stack", "deploy", "--help"], "--detach")?;
        let file = PrivateFile::new(stack.printed().as_bytes())?;
        self.run(&["stack", "config", "--compose-file", &file.path()]).map(drop)
    }

    /// Creates or updates one service of the stack.
    pub(crate) fn deploy(&self, stack: &Stack, service: &Service) -> anyhow::Result<()> {
        let contents = stack
            .files
            .iter()
            .map(|file| file.content.as_deref().map(PrivateFile::new).transpose());
        let contents = contents.collect::<Result<Vec<_>, _>>()?;
        let paths: Vec<_> = contents.iter().map(|it| it.as_ref().map(PrivateFile::path)).collect();
        let file = PrivateFile::new(stack.file(&[service], &paths).as_bytes())?;
        let path = file.path();
        let lookup = match service.lookup {
            Lookup::Always => "--resolve-image=always",
            Lookup::Changed => "--resolve-image=changed",
            Lookup::Never => "--resolve-image=never",
        };
        let mut words = vec![
            "stack",
            "deploy",
            "--with-registry-auth",
            lookup,
            "--compose-file",
            &path,
            &stack.name,
        ];
        // A version that has the flag warns if it is missing.
        if self.has_detach {
            words.push("--detach=true");
        }
        let output = self.run(&words)?;
        let warnings = String::from_utf8_lossy(&output.stderr);
        for paragraph in warnings.split("\n\n").map(str::trim).filter(|it| !it.is_empty()) {
            warn(&paragraph.replace('\n', " "));
        }
        Ok(())
    }

    fn mentions(&self, words: &[&str], text: &str) -> anyhow::Result<bool> {
        Ok(String::from_utf8_lossy(&self.run(words)?.stdout).contains(text))
    }
}

//! Runs the `docker` command against one daemon.

use std::ffi::OsString;
use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, ensure};
use swarm_client::Endpoint;

use crate::private_file::PrivateFile;
use crate::stack::{Lookup, Service, Stack};
use crate::warn;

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
            // A deployer's variables describe the swarm, and must not apply to the daemon that builds.
            command
                .env_remove("DOCKER_HOST")
                .env_remove("DOCKER_CONTEXT")
                .env_remove("DOCKER_TLS_VERIFY");
        }
        command.args(&self.flags).stdin(Stdio::null());
        command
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

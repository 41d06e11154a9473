//! A user's machine, for the tests of users.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::process::{Child, Command, Stdio};

use swarm_e2e::await_output;
use swarm_testkit::{Cluster, Daemon, Engine, Host, Output, swarm_binary, words};

/// A machine outside the swarm, with the `docker` command and its contexts.
pub(crate) struct Laptop(pub(crate) Host);

impl Engine for Laptop {
    fn host(&self) -> &Host {
        &self.0
    }

    fn docker(&self, arguments: &[&str]) -> Output {
        Output::of(&mut self.docker_command(arguments))
    }

    /// Runs inside the laptop's network, since a context leads to an address of the lab.
    fn docker_command(&self, arguments: &[&str]) -> Command {
        let mut command =
            self.0.command(std::env::var_os("DOCKER_BIN").unwrap_or_else(|| "docker".into()));
        command.args(arguments).env("DOCKER_CONFIG", self.0.directory().join("docker-config"));
        command
    }
}

impl Laptop {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        Self(cluster.lab().host("laptop"))
    }

    /// Runs our executable in the laptop's directory.
    pub(crate) fn swarm(&self, line: &str) -> Output {
        let mut command = self.0.command("env");
        command.arg("--chdir").arg(self.0.directory()).arg(swarm_binary()).args(words(line));
        Output::of(command.env("DOCKER_CONFIG", self.0.directory().join("docker-config")))
    }

    /// Runs our executable with the socket of a manager.
    pub(crate) fn as_root(&self, manager: &Daemon, line: &str) -> Output {
        self.swarm(&format!("{line} --host unix://{}", manager.socket().display()))
    }

    /// Makes a context of this name from the user's file.
    pub(crate) fn import(&self, context: &str, user: &str) {
        let file = self.0.directory().join(format!("{user}.dockercontext"));
        assert_eq!(file.metadata().expect("the file").mode() & 0o777, 0o600);
        self.docker_line(&format!("context import {context} {}", file.display())).ok();
    }

    pub(crate) fn add(&self, manager: &Daemon, name: &str, flags: &str) {
        self.as_root(manager, &format!("user add {name} {flags}")).ok();
        self.import(name, name);
    }

    pub(crate) fn run(&self, context: &str, line: &str) -> Output {
        self.docker_line(&format!("--context {context} {line}"))
    }

    /// Sends a request that no `docker` command makes, and returns the whole response.
    pub(crate) fn get(&self, context: &str, path: &str) -> String {
        let mut command = self.docker_command(&["--context", context, "system", "dial-stdio"]);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("started");
        // The input stays open, since its end would cancel the request.
        let mut input = child.stdin.take().expect("a pipe");
        write!(input, "GET {path} HTTP/1.1\r\nHost: swarm\r\nConnection: close\r\n\r\n")
            .expect("sent");
        let output = child.wait_with_output().expect("a response");
        String::from_utf8_lossy_owned(output.stdout)
    }

    #[track_caller]
    pub(crate) fn awaits(&self, context: &str, line: &str, text: &str) {
        await_output(self, &words(&format!("--context {context} {line}")), |it| it.contains(text));
    }

    /// Starts a command, and waits for its first line.
    pub(crate) fn follow(&self, context: &str, line: &str) -> Child {
        let mut command = self.docker_command(&words(&format!("--context {context} {line}")));
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("started");
        let mut output = BufReader::new(child.stdout.as_mut().expect("a pipe"));
        assert_ne!(output.read_line(&mut String::new()).expect("a line"), 0);
        child
    }
}

#[track_caller]
pub(crate) fn refused(output: Output, expect: &str) {
    let message = output.refused();
    assert!(message.contains(expect), "{message}");
}

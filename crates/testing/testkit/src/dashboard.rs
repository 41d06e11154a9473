//! `swarm dashboard` on a host of its own, which outlives the failures of the swarm's hosts.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

use crate::{Browser, Engine, Host, Lab, swarm_binary};

/// A running `swarm dashboard`.
pub struct Dashboard {
    process: Child,
    /// `http://127.0.0.1:PORT`
    pub origin: String,
    /// The secret in its link.
    pub token: String,
    /// Where it runs.
    pub host: Host,
}

impl Dashboard {
    /// Starts it, and waits for its link.
    pub fn start(lab: &Lab, manager: &(impl Engine + ?Sized)) -> Self {
        Self::start_on(lab.host("desk"), &["-H", &format!("unix://{}", manager.socket().display())])
    }

    /// Starts it with these flags. It finds the contexts of the host's `docker` command.
    pub fn start_on(host: Host, flags: &[&str]) -> Self {
        let mut command = host.command(swarm_binary());
        command
            .arg("dashboard")
            .args(flags)
            .env("DOCKER_CONFIG", host.directory().join("docker-config"));
        let mut process = command.stdout(Stdio::piped()).spawn().expect("start the dashboard");
        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().expect("a pipe"))
            .read_line(&mut line)
            .expect("read its output");
        let link = line.split_whitespace().find_map(|word| word.split_once("/#token="));
        let (origin, token) = link.expect("a link");
        Self { process, origin: origin.to_owned(), token: token.to_owned(), host }
    }

    /// The link that it has printed.
    pub fn link(&self) -> String {
        format!("{}/#token={}", self.origin, self.token)
    }

    /// Opens the link in a new browser.
    pub fn browse(&self) -> Browser {
        let mut browser = Browser::start(&self.host);
        browser.open(&self.link());
        browser.sees("h1", "Overview");
        browser
    }

    /// Ends the process.
    pub fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Dashboard {
    fn drop(&mut self) {
        self.kill();
    }
}

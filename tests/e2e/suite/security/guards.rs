//! What containers, images, plugins and neighbours must not reach. `docs/advisories.md` says which published mistake of
//! another engine each test stands for.
//!
//! The tests aim only at a directory of their own, [`Site::outside`], and at hosts of their lab.

mod builds;
mod files;
mod mounts;
mod neighbours;
mod runtime;
mod ways;

use std::path::PathBuf;

use serde_json::json;
use swarm_e2e::{IMAGE, can_run, load_image, request};
use swarm_testkit::{Daemon, Engine, Host, Lab, Output};

/// A daemon, and a directory of its host that nothing may change.
struct Site {
    daemon: Daemon,
    /// Has the files `marker` and `ptmx`, and the empty file `b/marker`.
    outside: PathBuf,
    listing: String,
}

impl Site {
    fn start(flags: &[&str]) -> Option<Self> {
        can_run().then(|| Self::on(Lab::new().host("node"), flags))
    }

    fn on(host: Host, flags: &[&str]) -> Self {
        let daemon = Daemon::start(host, flags);
        load_image(&daemon);
        let outside = daemon.host().directory().join("outside");
        let mut site = Self { daemon, outside, listing: String::new() };
        site.docker_line(&format!("create --name base {IMAGE}")).ok();
        let export = site.daemon.host().directory().join("base.tar");
        site.docker_line(&format!("export --output {} base", export.display())).ok();
        site.sh("mkdir -p outside/b; echo secret > outside/marker; echo keep > outside/ptmx; : > outside/b/marker");
        site.listing = site.list_outside();
        site
    }

    /// Starts a site with a CDI device whose hook runs a shell script at this stage. `$0` is the host's directory.
    fn with_hook(stage: &str, script: &str) -> Option<Self> {
        let host = can_run().then(|| Lab::new().host("node"))?;
        let directory = host.directory().join("cdi");
        let arguments =
            ["sh", "-c", script, &host.directory().display().to_string()].map(str::to_owned);
        let hook = json!({ "hookName": stage, "path": "/bin/sh", "args": arguments });
        let device = json!({ "name": "one", "containerEdits": { "hooks": [hook] } });
        let spec =
            json!({ "cdiVersion": "0.7.0", "kind": "example.org/hook", "devices": [device] });
        std::fs::create_dir(&directory).expect("create a directory");
        std::fs::write(directory.join("hook.json"), spec.to_string()).expect("write the device");
        Some(Self::on(host, &[&format!("--cdi-spec-dir={}", directory.display())]))
    }

    /// Creates a container with the device of [`Site::with_hook`].
    fn create_with_hook(&self, name: &str, command: &[&str]) {
        let device = json!({ "Driver": "cdi", "DeviceIDs": ["example.org/hook=one"] });
        let host = json!({ "DeviceRequests": [device] });
        let config = json!({ "Image": IMAGE, "Cmd": command, "HostConfig": host }).to_string();
        let path = format!("/containers/create?name={name}");
        assert_eq!(request(&self.daemon, "POST", &path, config.as_bytes()).0, 201);
    }

    /// Runs `docker` with the words of a line.
    fn docker_line(&self, line: &str) -> Output {
        self.daemon.docker_line(line)
    }

    /// Runs a script on the host, in its directory. `$OUTSIDE` is the directory that nothing may change.
    #[track_caller]
    fn sh(&self, script: &str) -> String {
        let host = self.daemon.host();
        let outside = self.outside.display();
        host.shell(&format!(
            "set -e; cd {}; OUTSIDE={outside}\n{script}",
            host.directory().display()
        ))
        .ok()
    }

    /// The path of a file in the host's directory.
    fn path(&self, name: &str) -> String {
        self.daemon.host().directory().join(name).display().to_string()
    }

    /// Makes an image of busybox after `script` has run in its root, which stays as `NAME/rootfs`.
    #[track_caller]
    fn image(&self, name: &str, script: &str, changes: &[&str]) {
        self.sh(&format!(
            "mkdir -p {name}/rootfs; cd {name}/rootfs; tar -xf ../../base.tar\n{script}\ntar -cf ../image.tar ."
        ));
        let mut command = self.daemon.docker_command(&["import"]);
        command.args(changes.iter().flat_map(|change| ["--change", change]));
        Output::of(command.args([&self.path(&format!("{name}/image.tar")), name])).ok();
    }

    /// Builds a Dockerfile as the image `built`, with the directory `context`.
    fn build(&self, dockerfile: &str) -> Output {
        self.sh("mkdir -p context");
        std::fs::write(self.path("context/Dockerfile"), dockerfile).expect("write a Dockerfile");
        let flags = ["build", "--progress=plain", "--network=none", "--tag=built"];
        Output::of(self.daemon.buildkit_command(&flags).arg(self.path("context")))
    }

    /// Any change of a file's content, mode, owner or attributes changes its time of status.
    fn list_outside(&self) -> String {
        self.sh("find outside -printf '%p %y %m %s %C@\\n' | sort")
    }

    #[track_caller]
    fn assert_outside_is_unchanged(&self, after: &str) {
        assert_eq!(self.list_outside(), self.listing, "after {after}");
    }
}

/// Asserts that a command has failed with this text.
#[track_caller]
fn assert_refused(output: Output, text: &str) {
    let has_text = output.stderr.contains(text) || output.stdout.contains(text);
    assert!(!output.success() && has_text, "{text:?} is not in {output}");
}

//! All commands find their daemon as `docker` does, and need only one SSH login.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use swarm_e2e::{IMAGE, PATIENCE, can_run, swarm};
use swarm_testkit::{
    Daemon, Engine, Host, Output, require, require_command, swarm_binary, wait_until, words,
};

const SSHD: &str = "/usr/sbin/sshd";

/// A user's machine, from which `ssh://server` leads to a daemon.
pub(crate) struct Desk {
    host: Host,
    sshd: Child,
}

impl Desk {
    pub(crate) fn is_possible() -> bool {
        require_command("ssh") && require(Path::new(SSHD).exists(), "needs sshd")
    }

    /// Starts sshd beside the daemon. `settings` are added to the user's configuration of `ssh`.
    pub(crate) fn new(host: Host, daemon: &Daemon, settings: &str) -> Self {
        let directory = host.directory().display();
        let address = daemon.host().address();
        let socket = daemon.socket().display().to_string();
        let path = std::env::var("PATH").expect("a PATH");
        // `ssh` ignores the variable HOME, so a script gives it the configuration.
        host.strict_shell(&format!(
            r#"cd {directory}; mkdir -p bin /run/sshd
            for key in host_key key; do ssh-keygen -q -t ed25519 -N '' -f $key; done
            printf '%s\n' 'ListenAddress {address}' 'HostKey {directory}/host_key' 'PidFile none' 'StrictModes no' \
                'AuthorizedKeysFile {directory}/authorized' 'AuthenticationMethods publickey' 'LogLevel VERBOSE' \
                'SetEnv DOCKER_HOST=unix://{socket} "PATH={path}"' > sshd_config
            echo "{address} $(cat host_key.pub)" > known_hosts; cp key.pub authorized
            printf '%s\n' 'HostName {address}' 'IdentityFile {directory}/key' 'IdentityAgent none' \
                'UserKnownHostsFile {directory}/known_hosts' '{settings}' > ssh_config
            printf '#!/bin/sh\necho "$$ $*" >> {directory}/calls\nexec %s -F {directory}/ssh_config "$@"\n' \
                "$(command -v ssh)" > bin/ssh
            chmod +x bin/ssh"#
        ))
        .ok();
        let mut sshd = daemon.host().command(SSHD);
        sshd.arg("-D").arg("-f").arg(host.directory().join("sshd_config"));
        sshd.arg("-E").arg(host.directory().join("sshd.log"));
        let desk = Self { sshd: sshd.spawn().expect("start sshd"), host };
        wait_until(PATIENCE, "sshd", || desk.read("sshd.log").contains("listening").then_some(()));
        desk
    }

    /// A command of the user. No variable names a daemon.
    pub(crate) fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let directory = self.host.directory();
        let path = std::env::var("PATH").expect("a PATH");
        let mut command = self.host.command(program);
        command
            .env("PATH", format!("{}/bin:{path}", directory.display()))
            .env("DOCKER_CONFIG", directory.join("docker-config"))
            .env_remove("DOCKER_HOST")
            .env_remove("DOCKER_CONTEXT");
        command
    }

    /// How often the user has logged in.
    pub(crate) fn logins(&self) -> usize {
        self.read("sshd.log").matches("Accepted publickey").count()
    }

    fn swarm(&self, line: &str) -> Output {
        Output::of(self.command(swarm_binary()).args(words(line)))
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.host.directory().join(name)).unwrap_or_default()
    }

    /// Starts `swarm dashboard` as a shell would, in a process group of its own. It shares its login like `swarm deploy`.
    fn start_dashboard(&self) -> Child {
        let mut command = self.command(swarm_binary());
        command.args(["dashboard", "-H", "ssh://server"]).stdout(Stdio::piped()).process_group(0);
        let mut dashboard = command.spawn().expect("start the dashboard");
        let mut link = String::new();
        BufReader::new(dashboard.stdout.as_mut().expect("a pipe"))
            .read_line(&mut link)
            .expect("a line");
        assert!(link.contains("token"), "{link}");
        dashboard
    }

    /// The process and the private directory of the newest master.
    fn master(&self) -> (Pid, PathBuf) {
        let calls = self.read("calls");
        let call =
            calls.lines().rfind(|call| call.contains("ControlMaster=yes")).expect("a master");
        let words = words(call);
        let socket = words.iter().skip_while(|word| **word != "-S").nth(1).expect("a socket");
        let directory = Path::new(socket).parent().expect("a directory").to_owned();
        (Pid::from_raw(words[0].parse().expect("an ID")), directory)
    }

    /// Runs `docker` as a child of the command that has this private directory.
    fn child(&self, directory: &Path, line: &str) -> Command {
        let mut command = self.command("docker");
        command.arg(format!("--host=unix://{}/docker.sock", directory.display())).args(words(line));
        command
    }
}

impl Drop for Desk {
    fn drop(&mut self) {
        let _ = self.sshd.kill();
        let _ = self.sshd.wait();
    }
}

fn pid(child: &Child) -> Pid {
    Pid::from_raw(child.id().cast_signed())
}

#[track_caller]
fn await_end(process: Pid) {
    wait_until(PATIENCE, "the end of a process", || {
        // That of a zombie is empty.
        let line = std::fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
        line.is_empty().then_some(())
    });
}

#[test]
fn every_command_follows_the_context_with_one_login() {
    if !(can_run() && Desk::is_possible()) {
        return;
    }
    let cluster = swarm(1);
    let desk = Desk::new(cluster.lab().host("desk"), &cluster[0], "");
    for line in ["context create far --docker host=ssh://server", "context use far"] {
        Output::of(desk.command("docker").args(words(line))).ok();
    }
    let file = desk.host.directory().join("backup").display().to_string();
    for line in ["network check", "audit", "user ls", "alert ls", &format!("backup {file}")] {
        let before = desk.logins();
        desk.swarm(line).ok();
        assert_eq!(desk.logins(), before + 1, "{line}");
    }
    assert!(desk.swarm("proxy ls").refused().contains("the proxy is not enabled"));
    let before = desk.logins();
    // The machine's disk may be a finding.
    Output::of(desk.command(swarm_binary()).arg("status"));
    assert_eq!(desk.logins(), before + 1);

    let id = cluster[0].docker_line("info --format {{.Swarm.Cluster.ID}}").ok();
    cluster[0].docker_line("swarm leave --force").ok();
    let address = cluster[0].host().address();
    desk.swarm(&format!("restore --context far --advertise-addr {address} {file}")).ok();
    assert_eq!(cluster[0].docker_line("info --format {{.Swarm.Cluster.ID}}").ok(), id);

    let refusal = desk.swarm("dashboard -H ssh://server:1").refused();
    assert!(refusal.contains("ssh has ended with exit status: 255"), "{refusal}");
    assert!(!desk.master().1.exists());
}

#[test]
fn a_backup_comes_over_tls_or_by_default_from_our_socket() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let desk = cluster.lab().host("desk");
    let directory = desk.directory().display();
    let socket = cluster[0].socket().display().to_string();
    let swarm = swarm_binary().display().to_string();
    // The file stands for the socket of a dockerd beside our daemon.
    desk.strict_shell(&format!(
        "cd {directory}; unset DOCKER_HOST DOCKER_CONTEXT; export DOCKER_CONFIG=$PWD/docker-config
        mount -t tmpfs tmpfs /run; ln -s {socket} /run/swarm.sock; touch /var/run/docker.sock
        {swarm} backup local; test -s local
        {swarm} user add ada --role admin -H unix://{socket}; rm /run/swarm.sock
        docker context import ada ada.dockercontext
        {swarm} backup --context ada remote; test -s remote
        DOCKER_CONTEXT=ada {swarm} network check"
    ))
    .ok();
}

#[test]
fn a_shared_login_serves_children_and_ends_with_its_command() {
    if !(can_run() && Desk::is_possible()) {
        return;
    }
    let cluster = swarm(1);
    let desk = Desk::new(cluster.lab().host("desk"), &cluster[0], "");
    // Without forwarding, each connection is a session.
    let authorized = format!("restrict {}", desk.read("key.pub"));
    std::fs::write(desk.host.directory().join("authorized"), authorized).expect("a file");
    let mut dashboard = desk.start_dashboard();
    let (master, directory) = desk.master();
    assert_eq!(directory.metadata().expect("it exists").permissions().mode() & 0o777, 0o700);
    kill(master, Signal::SIGINT).expect("a signal");
    // The answer comes only after the end of the input.
    let mut count = desk.child(&directory, &format!("run --rm --interactive {IMAGE} wc -c"));
    let input = desk.host.directory().join("input");
    std::fs::write(&input, vec![0; 1_000_000]).expect("a file");
    let counted = count.stdin(std::fs::File::open(input).expect("the file")).output();
    assert_eq!(String::from_utf8_lossy(&counted.expect("it runs").stdout).trim(), "1000000");
    assert_eq!(desk.logins(), 1);

    kill(master, Signal::SIGKILL).expect("a signal");
    await_end(master);
    let name = Output::of(&mut desk.child(&directory, "info --format {{.Name}}")).ok();
    assert_eq!(name, "node1");
    assert_eq!(desk.logins(), 2);

    // More connections than sshd allows for one login share a second.
    let sessions = || desk.read("sshd.log").matches("Starting session").count();
    let before = sessions();
    let follow =
        |_| desk.child(&directory, "events").stdout(Stdio::null()).spawn().expect("it runs");
    let followers: Vec<Child> = (0..10).map(follow).collect();
    wait_until(PATIENCE, "a further login", || (desk.logins() > 2).then_some(()));
    wait_until(PATIENCE, "ten sessions", || (sessions() >= before + 10).then_some(()));
    assert!(!desk.read("sshd.log").contains("no more sessions"));
    assert!((3..=4).contains(&desk.logins()), "{}", desk.logins());
    for mut follower in followers {
        follower.kill().expect("a signal");
        follower.wait().expect("it ends");
    }

    for signal in [Signal::SIGKILL, Signal::SIGINT] {
        let (master, directory) = desk.master();
        // A terminal signals the whole group.
        let send = if signal == Signal::SIGINT { killpg } else { kill };
        send(pid(&dashboard), signal).expect("a signal");
        dashboard.wait().expect("it ends");
        await_end(master);
        wait_until(PATIENCE, "the directory's removal", || (!directory.exists()).then_some(()));
        if signal == Signal::SIGKILL {
            dashboard = desk.start_dashboard();
        }
    }
}

#[test]
fn a_users_own_master_is_used_and_left_running() {
    if !(can_run() && Desk::is_possible()) {
        return;
    }
    let cluster = swarm(1);
    let host = cluster.lab().host("desk");
    let socket = host.directory().join("master");
    let settings =
        format!("ControlMaster auto\nControlPersist 60\nControlPath {}", socket.display());
    let desk = Desk::new(host, &cluster[0], &settings);
    for _ in 0..2 {
        let mut dashboard = desk.start_dashboard();
        killpg(pid(&dashboard), Signal::SIGINT).expect("a signal");
        dashboard.wait().expect("it ends");
    }
    Output::of(desk.command("ssh").args(["-O", "check", "server"])).ok();
    assert_eq!(desk.logins(), 1);
}

/// Compose opens more connections than sshd allows sessions.
#[test]
fn compose_builds_and_images_travel_through_one_login() {
    if !(can_run() && Desk::is_possible()) {
        return;
    }
    let Some(compose) = crate::support::cli_plugins::compose() else { return };
    let cluster = swarm(1);
    let desk = Desk::new(cluster.lab().host("desk"), &cluster[0], "");
    let mut dashboard = desk.start_dashboard();
    let (_, directory) = desk.master();
    let script = format!(
        "echo 'services: {{ a: {{ build: . }}, b: {{ build: . }}, c: {{ build: . }}, d: {{ build: . }} }}' > compose.yaml
        printf 'FROM {IMAGE}\\nCOPY compose.yaml /\\n' > Dockerfile
        {} --project-name shop build
        docker save shop-a | docker load
        printf abc | docker run --rm --interactive shop-a wc -c",
        compose.display()
    );
    let project = desk.host.directory().join("shop");
    std::fs::create_dir(&project).expect("a directory");
    let mut shell = desk.command("sh");
    shell.env("DOCKER_HOST", format!("unix://{}/docker.sock", directory.display()));
    let output =
        Output::of(shell.args(["-ec", &format!("cd {}; {script}", project.display())])).ok();
    assert!(output.contains("Loaded image: shop-a") && output.ends_with("\n3"), "{output}");
    assert_eq!(desk.logins(), 1);
    dashboard.kill().expect("a signal");
    dashboard.wait().expect("it ends");
}

#[test]
fn a_deployment_needs_one_login() {
    if !(can_run() && Desk::is_possible()) {
        return;
    }
    let Some(compose) = crate::support::cli_plugins::compose_for_stacks() else { return };
    let cluster = swarm(1);
    let desk = Desk::new(cluster.lab().host("desk"), &cluster[0], "");
    let directory = desk.host.directory().display();
    let script = format!(
        "cd {directory}; mkdir -p shop docker-config/cli-plugins
        ln -s {} docker-config/cli-plugins/docker-compose; cd shop
        echo 'services: {{ a: &it {{ build: ., command: sleep 1000 }}, b: *it, c: *it }}' > compose.yaml
        printf 'FROM {IMAGE}\\nCOPY compose.yaml /\\n' > Dockerfile
        DOCKER_HOST=ssh://server {} deploy",
        compose.display(),
        swarm_binary().display()
    );
    Output::of(desk.command("sh").args(["-ec", &script])).ok();
    assert_eq!(swarm_e2e::services(&cluster[0]), ["shop_a", "shop_b", "shop_c"]);
    assert_eq!(desk.logins(), 1);
    assert!(!desk.master().1.exists());
}

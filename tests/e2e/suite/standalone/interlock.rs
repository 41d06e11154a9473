//! Interlock: a real HAProxy that follows a cluster's containers, with stock engines and in swarm mode.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use swarm_testkit::{Engine as _, Host, Lab, Output, require_command, swarm_binary, wait_until};

use crate::standalone::basics::{Manager, engines};
use swarm_e2e::{IMAGE, PATIENCE, await_output, can_run, file, swarm};

/// A `swarm interlock` with its HAProxy, on its own host.
struct Interlock {
    host: Host,
    child: Child,
}

impl Interlock {
    fn start(host: Host, url: &str, env: &[(&str, &str)]) -> Self {
        let child = Self::launch(&host, url, env);
        Self { host, child }
    }

    fn launch(host: &Host, url: &str, env: &[(&str, &str)]) -> Child {
        let mut command = host.command(swarm_binary());
        command.args(["interlock", "--swarm-url", url, "--plugin", "haproxy", "start"]);
        let file = |name: &str| host.directory().join(name);
        command.env("HAPROXY_PROXY_CONFIG_PATH", file("proxy.conf"));
        command.env("HAPROXY_PID_PATH", file("proxy.pid")).envs(env.iter().copied());
        command.stdout(File::create(file("interlock.log")).expect("a log file"));
        command.spawn().expect("start interlock")
    }

    fn log(&self) -> String {
        fs::read_to_string(self.host.directory().join("interlock.log")).unwrap_or_default()
    }

    fn await_log(&self, text: &str) {
        wait_until(PATIENCE, &format!("{text} in the log, after:\n{}", self.log()), || {
            self.log().contains(text).then_some(())
        });
    }

    fn config(&self) -> PathBuf {
        self.host.directory().join("proxy.conf")
    }

    /// Requests `path` of a host from HAProxy. Returns the status and the body.
    fn get(&self, host: &str, path: &str) -> Option<(u16, String)> {
        self.get_with(host, path, "")
    }

    fn get_with(&self, host: &str, path: &str, headers: &str) -> Option<(u16, String)> {
        let answer = self.host.in_network(|| {
            let mut stream = TcpStream::connect("127.0.0.1:80").ok()?;
            stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
            let head = format!(
                "GET {path} HTTP/1.1\r\nHost: {host}\r\n{headers}Connection: close\r\n\r\n"
            );
            stream.write_all(head.as_bytes()).ok()?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).ok()?;
            Some(answer)
        })?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.trim().to_owned()))
    }

    /// Waits until requests to a host are answered by exactly these servers.
    fn await_answers(&self, host: &str, names: &[&str]) {
        let what = format!("{host} to be answered by {names:?}:\n{}", self.log());
        wait_until(PATIENCE, &what, || {
            let answers = (0..8).map(|_| self.get(host, "/"));
            let mut seen: Vec<String> = answers
                .map(|answer| match answer {
                    Some((200, body)) => body,
                    other => format!("{other:?}"),
                })
                .collect();
            seen.sort();
            seen.dedup();
            (seen == names).then_some(())
        });
    }

    /// Returns the PID of HAProxy's master process.
    fn haproxy(&self) -> String {
        fs::read_to_string(self.host.directory().join("proxy.pid"))
            .unwrap_or_default()
            .trim()
            .into()
    }

    /// Stops Interlock with SIGTERM and returns its exit status.
    fn stop(&mut self) -> i32 {
        Output::of(Command::new("kill").arg(self.child.id().to_string())).ok();
        self.child.wait().expect("wait for interlock").code().unwrap_or(-1)
    }
}

impl Drop for Interlock {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a command for a container that serves its name over HTTP.
fn web(name: &str) -> [String; 3] {
    let script = format!("mkdir -p /www; echo {name} >/www/index.html; exec httpd -f -h /www");
    ["sh".to_owned(), "-c".to_owned(), script]
}

#[test]
fn a_load_balancer_follows_the_containers() {
    if !(can_run() && require_command("dockerd") && require_command("haproxy")) {
        return;
    }
    let lab = Lab::new();
    let (engines, list) = engines(&lab, 2);
    let manager = Manager::start(lab.host("manager"), &["-H", "tcp://:3375"], &list);
    manager.await_status(&["Healthy"; 2]);
    let run = |name: &str, flags: &[&str]| {
        let web = web(name);
        let web: Vec<&str> = web.iter().map(String::as_str).collect();
        let run = ["run", "--detach", "--name", name];
        manager.docker(&[&run[..], flags, &[IMAGE], &web].concat()).ok()
    };
    let voting = |node: &'static str| {
        ["--env", node, "--publish", "5000:80", "--hostname", "votingapp.local"]
    };
    run("frontend01", &voting("constraint:node==node1"));

    let url = format!("tcp://{}:3375", manager.host().address());
    let mut balancer = Interlock::start(lab.host("interlock"), &url, &[]);
    balancer.await_answers("votingapp.local", &["frontend01"]);
    run("frontend02", &voting("constraint:node==node2"));
    balancer.await_answers("VotingApp.local:80", &["frontend01", "frontend02"]);

    // Services chosen by label, next to labels that would break the configuration if they got into it.
    let shop = ["--publish", "80", "--label", "interlock.alias_domain.0=store.local"];
    run("shop", &[&shop[..], &["--label", "interlock.hostname=shop.local"]].concat());
    let evil = "interlock.hostname=evil.local\nbackend evil";
    run("evil", &["--publish", "80", "--label", evil]);
    let odd = ["--label", "interlock.backend_option=nonsense"];
    run("odd", &[&["--publish", "80", "--hostname", "odd.local"], &odd[..]].concat());
    for (host, name) in [("shop.local", "shop"), ("store.local", "shop"), ("odd.local", "odd")] {
        balancer.await_answers(host, &[name]);
    }
    balancer.await_log("odd): haproxy refuses the option 'nonsense', left out");
    balancer.await_log("is refused: it is not a host name");
    assert_eq!(balancer.get("evil.local", "/").map(|(status, _)| status), Some(503));

    // The statistics page with its login, and HAProxy's own health check.
    let page = "/haproxy?stats";
    assert_eq!(balancer.get("votingapp.local", page).map(|(status, _)| status), Some(401));
    let login = "Authorization: Basic c3RhdHM6aW50ZXJsb2Nr\r\n";
    let (status, page) = balancer.get_with("votingapp.local", page, login).expect("statistics");
    assert!(status == 200 && page.contains("votingapp_local"), "{page}");
    let monitor = balancer.get("x", "/haproxy?monitor");
    assert_eq!(monitor.map(|(status, _)| status), Some(200));

    manager.docker(&["stop", "--time", "0", "frontend01"]).ok();
    balancer.await_answers("votingapp.local", &["frontend02"]);
    manager.docker(&["start", "frontend01"]).ok();
    balancer.await_answers("votingapp.local", &["frontend01", "frontend02"]);

    // If HAProxy is killed, it is restarted. If Interlock is killed, HAProxy keeps running, and the next Interlock
    // takes over.
    Output::of(Command::new("kill").args(["-9", &balancer.haproxy()])).ok();
    balancer.await_log("proxy started again and ready");
    balancer.await_answers("votingapp.local", &["frontend01", "frontend02"]);
    balancer.child.kill().expect("kill interlock");
    balancer.child.wait().expect("wait for interlock");
    balancer.await_answers("votingapp.local", &["frontend01", "frontend02"]);
    let left = balancer.haproxy();
    balancer.child = Interlock::launch(&balancer.host, &url, &[]);
    balancer.await_log("proxy reloaded and ready");
    wait_until(PATIENCE, "the previous HAProxy to exit", || {
        (!fs::exists(format!("/proc/{left}")).expect("check /proc")).then_some(())
    });
    balancer.await_answers("votingapp.local", &["frontend01", "frontend02"]);

    assert_eq!(balancer.stop(), 0);
    assert!(balancer.get("votingapp.local", "/").is_none(), "HAProxy must have stopped");
    drop(engines);
}

#[test]
fn a_manager_without_engines_removes_no_backend() {
    if !(can_run() && require_command("dockerd") && require_command("haproxy")) {
        return;
    }
    let lab = Lab::new();
    let (engines, list) = engines(&lab, 1);
    let known = lab.directory().join("engines");
    fs::write(&known, &list).expect("write the list");
    let discovery = format!("file://{}", known.display());
    let mut manager = Manager::start(lab.host("manager"), &["-H", "tcp://:3375"], &discovery);
    manager.await_status(&["Healthy"]);
    let web = web("frontend");
    let run = ["run", "--detach", "--name", "frontend", "--publish", "5000:80"];
    let web: Vec<&str> = web.iter().map(String::as_str).collect();
    manager.docker(&[&run[..], &["--hostname", "votingapp.local", IMAGE], &web].concat()).ok();
    let url = format!("tcp://{}:3375", manager.host().address());
    let balancer = Interlock::start(lab.host("interlock"), &url, &[]);
    balancer.await_answers("votingapp.local", &["frontend"]);
    let before = fs::read_to_string(balancer.config()).expect("the configuration");

    // The list of engines is missing, as after the loss of a store.
    fs::remove_file(&known).expect("remove the list");
    manager.restart();
    balancer.await_log("does not know what is running: it has no engines");
    let refused = manager.docker(&["ps"]).refused();
    assert!(refused.contains("The engines of this cluster are not known yet"), "{refused}");
    assert_eq!(fs::read_to_string(balancer.config()).expect("the configuration"), before);
    balancer.await_answers("votingapp.local", &["frontend"]);

    fs::write(&known, &list).expect("write the list");
    manager.await_status(&["Healthy"]);
    manager.docker(&["stop", "--time", "0", "frontend"]).ok();
    wait_until(PATIENCE, "the container to be removed from HAProxy", || {
        balancer.get("votingapp.local", "/").filter(|(status, _)| *status == 503)
    });
    drop(engines);
}

#[test]
#[ignore = "long: a variant of the test without engines"]
fn a_manager_cut_off_from_its_engines_removes_no_backend() {
    if !(can_run() && require_command("dockerd") && require_command("haproxy")) {
        return;
    }
    let lab = Lab::new();
    let (engines, list) = engines(&lab, 3);
    let manager = Manager::start(lab.host("manager"), &["-H", "tcp://:3375"], &list);
    manager.await_status(&["Healthy"; 3]);
    for (name, node) in
        [("frontend01", "constraint:node==node1"), ("frontend02", "constraint:node==node2")]
    {
        let web = web(name);
        let web: Vec<&str> = web.iter().map(String::as_str).collect();
        let run = ["run", "--detach", "--name", name, "--env", node, "--publish", "5000:80"];
        manager.docker(&[&run[..], &["--hostname", "votingapp.local", IMAGE], &web].concat()).ok();
    }
    let url = format!("tcp://{}:3375", manager.host().address());
    let balancer = Interlock::start(lab.host("interlock"), &url, &[]);
    balancer.await_answers("votingapp.local", &["frontend01", "frontend02"]);

    let addresses: Vec<_> = engines.iter().map(|engine| engine.host().address()).collect();
    manager.host().deafen(&addresses);
    manager.await_status(&["Unhealthy"; 3]);
    balancer.await_log("does not know what is running: it can't reach any of its engines");
    balancer.await_answers("votingapp.local", &["frontend01", "frontend02"]);
    assert!(!balancer.log().contains("is gone"), "{}", balancer.log());

    // If only some engines are lost, their containers may be gone with them.
    manager.host().deafen(&addresses[..1]);
    balancer.await_answers("votingapp.local", &["frontend02"]);
}

#[test]
fn services_are_served_and_an_invalid_template_changes_nothing() {
    if !(can_run() && require_command("haproxy")) {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster.daemons()[0];
    let web = web("$HOSTNAME");
    let publish = ["--publish", "mode=host,target=80,published=5000"];
    let create = ["service", "create", "--detach", "--name", "web", "--mode", "global"];
    let labels = ["--label", "interlock.hostname=web.local", "--hostname", "{{.Node.Hostname}}"];
    let web: Vec<&str> = web.iter().map(String::as_str).collect();
    manager.docker(&[&create[..], &publish, &labels, &[IMAGE], &web].concat()).ok();

    let template = file(
        &cluster,
        "proxy.j2",
        include_bytes!("../../../../crates/standalone/interlock/src/haproxy.cfg.j2"),
    );
    let host = cluster.lab().host("interlock");
    let url = format!("unix://{}", manager.socket().display());
    let env = [("HAPROXY_TEMPLATE_PATH", template.to_str().expect("a path"))];
    let balancer = Interlock::start(host, &url, &env);
    let names: Vec<&str> = cluster.daemons().iter().map(|daemon| daemon.host().name()).collect();
    balancer.await_answers("web.local", &names);

    let before = fs::read_to_string(balancer.config()).expect("the configuration");
    for (text, expect) in [
        ("{% for host in hosts %}", "wrong template: syntax error"),
        ("{{ config.prot }}", "wrong template: undefined value"),
        ("global\n    nonsense\n", "haproxy refuses the configuration"),
    ] {
        fs::write(&template, text).expect("write the template");
        balancer.await_log(expect);
        assert_eq!(fs::read_to_string(balancer.config()).expect("the configuration"), before);
        balancer.await_answers("web.local", &names);
    }
    manager.docker(&["service", "rm", "web"]).ok();
    fs::write(
        &template,
        include_str!("../../../../crates/standalone/interlock/src/haproxy.cfg.j2"),
    )
    .expect("write");
    wait_until(PATIENCE, "the service to be gone", || {
        balancer.get("web.local", "/").filter(|(status, _)| *status == 503)
    });
}

#[test]
fn tasks_are_served_while_their_manager_restarts() {
    if !(can_run() && require_command("haproxy")) {
        return;
    }
    let mut cluster = swarm(2);
    let web = web("web");
    let web: Vec<&str> = web.iter().map(String::as_str).collect();
    let create = ["service", "create", "--detach", "--name", "web", "--mode", "global"];
    let flags = ["--publish", "mode=host,target=80,published=5000"];
    let label = ["--label", "interlock.hostname=web.local", IMAGE];
    cluster[0].docker(&[&create[..], &flags, &label, &web].concat()).ok();
    let url = format!("unix://{}", cluster[0].socket().display());
    let balancer = Interlock::start(cluster.lab().host("interlock"), &url, &[]);
    for daemon in cluster.daemons() {
        balancer.await_log(&format!("web.local: upstream={}:5000", daemon.host().address()));
    }

    cluster[0].kill();
    balancer.await_log("cannot connect to");
    cluster[0].restart();
    await_output(&cluster[0], &["node", "ls", "--format", "{{.Status}}"], |states| {
        states == "Ready\nReady"
    });
    // The removal of the service is logged last. Nothing was logged as gone before.
    assert!(!balancer.log().contains("is gone"), "{}", balancer.log());
    cluster[0].docker(&["service", "rm", "web"]).ok();
    balancer.await_log("is gone");
}

#[test]
fn invalid_command_lines_are_refused() {
    let interlock = |line: &str, env: &[(&str, &str)]| {
        let mut command = Command::new(swarm_binary());
        command.arg("interlock").args(line.split_whitespace()).stdin(Stdio::null());
        for name in ["DOCKER_HOST", "DOCKER_CERT_PATH", "DOCKER_TLS_VERIFY"] {
            command.env_remove(name);
        }
        Output::of(command.envs(env.iter().copied()))
    };
    for (line, env, expect) in [
        ("start", &[][..], "add --plugin haproxy"),
        ("-p nginx start", &[], "unknown plugin"),
        ("-p haproxy -s tcp://a:b start", &[], "is not a cluster address"),
        ("-p haproxy -s tcp://a --swarm-tls-ca-cert /none start", &[], "error loading tls ca cert"),
        ("-p haproxy start", &[("HAPROXY_PORT", "http")], "HAPROXY_PORT="),
        ("-p haproxy", &[], "Usage: swarm interlock [OPTIONS] <COMMAND>"),
    ] {
        let refused = interlock(line, env);
        let output = format!("{}{}", refused.stdout, refused.stderr);
        assert!(refused.status != 0 && output.contains(expect), "{line}: {output}");
    }
    let listed = interlock("list-plugins", &[]).ok();
    assert!(listed.lines().any(|line| line.starts_with("haproxy ")), "{listed}");
    assert!(interlock("--help", &[]).ok().contains("--swarm-tls-ca-cert"));
}

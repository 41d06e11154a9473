//! Other firewalls on a host: their reloads cut no traffic of ours, and we cut none of theirs.
//!
//! Each firewall runs in the namespaces of its test's host, with a copy of its configuration.

#![expect(clippy::print_stdout, reason = "a test says how long a repair took")]

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use swarm_e2e::{IMAGE, PATIENCE, can_run, load_image};
use swarm_testkit::{Daemon, Engine, Host, Lab, optional_tool, require_command, wait_until};

/// A lost SYN is sent again only after a second, so a new connection notices a repair sooner.
const ATTEMPT: Duration = Duration::from_millis(250);
/// Several polls of the daemon.
const REST: Duration = Duration::from_secs(2);

/// A daemon with a container on the default bridge and one on a network with IPv6, and another host.
struct Site {
    daemon: Daemon,
    outside: Host,
    _lab: Lab,
}

impl Site {
    /// `prepare` runs on the daemon's host before the daemon starts.
    fn new(prepare: &str) -> Self {
        let lab = Lab::new();
        let host = lab.host("ours");
        let outside = lab.host("outside");
        // On a host that forwards already, the daemon sets no policy of its own.
        host.shell("sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1").ok();
        host.shell(&format!("set -e; cd {}; {prepare}", host.directory().display())).ok();
        for (host, number) in [(&host, 1), (&outside, 2)] {
            host.shell(&format!("ip address add fd77::{number}/64 dev eth0 nodad")).ok();
        }
        let listener = outside.in_network(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, 80)));
        let listener = listener.expect("listen");
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let site = Self { daemon: Daemon::start(host, &[]), outside, _lab: lab };
        load_image(&site.daemon);
        site.daemon.docker_line("network create --ipv6 --subnet fd00:1::/64 dual").ok();
        site.serve("plain", "-p 8080:80");
        site.serve("dual", "-p 8081:80 --network dual");
        site.await_traffic("the start");
        site
    }

    fn serve(&self, name: &str, flags: &str) {
        let line = format!("run -d --name {name} -h {name} {flags} {IMAGE} httpd -f -h /etc");
        self.daemon.docker_line(&line).ok();
    }

    fn sh(&self, script: &str) -> String {
        self.daemon.host().shell(script).ok()
    }

    /// Whether a container answers the other host on a published port.
    fn answers(&self, port: u16, name: &str) -> bool {
        let address = (self.daemon.host().address(), port).into();
        let stream = self.outside.in_network(|| TcpStream::connect_timeout(&address, ATTEMPT));
        stream.is_ok_and(|stream| serves(stream, name, ATTEMPT))
    }

    /// Waits until both ports answer, and the containers reach the other host over IPv4 and IPv6.
    #[track_caller]
    fn await_traffic(&self, after: &str) {
        let start = Instant::now();
        wait_until(PATIENCE, &format!("published ports after {after}"), || {
            (self.answers(8080, "plain") && self.answers(8081, "dual")).then_some(())
        });
        println!("the ports answer {:?} after {after}", start.elapsed());
        let ipv4 = self.outside.address().to_string();
        for (from, to) in [("plain", ipv4.as_str()), ("dual", &ipv4), ("dual", "fd77::2")] {
            wait_until(PATIENCE, &format!("{from} to reach {to} after {after}"), || {
                let connect = format!("exec {from} nc -w 1 {to} 80");
                self.daemon.docker_line(&connect).success().then_some(())
            });
        }
    }

    #[track_caller]
    fn survives(&self, script: &str) {
        self.sh(script);
        self.await_traffic(script);
    }

    /// Waits until a rule in `DOCKER-USER` closes a port, while the one of `dual` answers.
    #[track_caller]
    fn await_closed(&self, port: u16, name: &str, after: &str) {
        wait_until(PATIENCE, &format!("only port {port} to be closed after {after}"), || {
            (self.answers(8081, "dual") && !self.answers(port, name)).then_some(())
        });
    }

    /// Checks that nothing is rewritten: each new rule would have a new handle.
    #[track_caller]
    fn assert_at_rest(&self) {
        let rules = || self.sh("nft --stateless --handle list ruleset; iptables-legacy -S");
        let before = rules();
        std::thread::sleep(REST);
        assert_eq!(rules(), before);
    }

    /// Checks that the firewall still closes the host's own ports.
    #[track_caller]
    fn assert_host_is_closed(&self) {
        let host = self.daemon.host();
        let _open =
            host.in_network(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, 99))).expect("bind");
        let connect = || TcpStream::connect_timeout(&(host.address(), 99).into(), REST / 4);
        assert!(self.outside.in_network(connect).is_err());
    }
}

/// Whether this container is at the other end of a connection.
fn serves(mut stream: TcpStream, name: &str, timeout: Duration) -> bool {
    let mut page = String::new();
    stream.set_read_timeout(Some(timeout)).expect("a timeout");
    stream.write_all(b"GET /hostname HTTP/1.0\r\n\r\n").is_ok()
        && stream.read_to_string(&mut page).is_ok()
        && page.trim_end().ends_with(name)
}

#[test]
fn our_tables_return_after_nftables_reloads() {
    if !(can_run() && require_command("iptables-legacy")) {
        return;
    }
    let site = Site::new("");
    let port = (site.daemon.host().address(), 8080);
    let open = site.outside.in_network(|| TcpStream::connect(port)).expect("connect");
    site.survives("nft flush ruleset");
    assert!(serves(open, "plain", PATIENCE), "an open connection continues");
    site.survives("nft flush table ip bridge-swarm0");
    let format = "{{.NetworkSettings.Networks.dual.IPAddress}}";
    let dual = site.daemon.docker(&["inspect", "--type=container", "-f", format, "dual"]).ok();
    site.daemon.docker_line(&format!("exec plain nc -w 1 {dual} 80")).refused();

    // A saved ruleset holds our tables with the ports of that time.
    let saved = site.daemon.host().directory().join("nftables.conf").display().to_string();
    site.sh(&format!("(echo flush ruleset; nft list ruleset) > {saved}"));
    site.serve("late", "-p 8082:80");
    site.survives(&format!("nft -f {saved}"));
    wait_until(PATIENCE, "the newer port", || site.answers(8082, "late").then_some(()));

    site.daemon.docker_line("rm -f dual").ok();
    site.daemon.docker_line("network rm dual").ok();
    site.assert_at_rest();
    assert_eq!(site.sh("nft list tables"), "table ip bridge-swarm0");
}

#[test]
fn containers_pass_iptables_of_both_kinds() {
    if !(can_run() && ["iptables-nft", "iptables-legacy"].into_iter().all(require_command)) {
        return;
    }
    for kind in ["nft", "legacy"] {
        let site = Site::new("");
        let both = |line: &str| format!("iptables-{kind} {line} && ip6tables-{kind} {line}");
        let forward = || site.sh(&both("-S FORWARD"));
        site.sh(&both("-A FORWARD -p tcp --dport 25 -j REJECT"));
        site.assert_at_rest();
        assert!(!forward().contains("-j ACCEPT"), "an open firewall is left alone");
        site.survives(&both("-A FORWARD -j REJECT"));
        site.survives(&format!("{} && {}", both("-P FORWARD DROP"), both("-F")));
        site.survives(&both("-D FORWARD 1"));
        site.sh(&both("-A FORWARD -i theirs -j ACCEPT"));
        site.survives(&format!("iptables-{kind}-save -t filter | iptables-{kind}-restore"));
        site.assert_at_rest();
        let rules = forward();
        assert_eq!(rules.matches("-j ACCEPT").count(), 2 + 2 * 3, "{rules}");

        site.daemon.docker_line("rm -f dual").ok();
        site.daemon.docker_line("network rm dual").ok();
        let rules = forward();
        assert_eq!(rules.matches("-j ACCEPT").count(), 2 + 2, "{rules}");
        assert_eq!(rules.matches("-i theirs").count(), 2, "{rules}");
    }
}

/// The rule that closes a published port, for `-A` or `-D`.
fn closing(port: u16) -> String {
    format!("DOCKER-USER -i eth0 -p tcp -m conntrack --ctorigdstport {port} -j REJECT")
}

#[test]
fn rules_in_docker_user_filter_the_traffic_of_containers() {
    if !(can_run() && ["iptables-nft", "iptables-legacy"].into_iter().all(require_command)) {
        return;
    }
    let mut site = Site::new("");
    assert_eq!(site.sh("iptables -S FORWARD"), "-P FORWARD ACCEPT\n-A FORWARD -j DOCKER-USER");
    assert_eq!(site.sh("ip6tables -S DOCKER-USER"), "-N DOCKER-USER");
    for kind in ["nft", "legacy"] {
        let iptables = |line: &str| format!("iptables-{kind} {line}");
        site.sh(&format!("{} || true", iptables("-N DOCKER-USER")));
        let changes = [
            iptables(&format!("-A {}", closing(8080))),
            iptables("-P FORWARD DROP"),
            iptables("-F FORWARD"),
            // Rules that were saved in the wrong order.
            format!(
                "(iptables-{kind}-save -t filter | grep -v -e '-j DOCKER-USER' -e ^COMMIT
                  echo -A FORWARD -j DOCKER-USER; echo COMMIT) | iptables-{kind}-restore"
            ),
        ];
        for change in changes {
            site.sh(&change);
            site.await_closed(8080, "plain", &change);
        }
        let users = site.sh(&iptables("-S DOCKER-USER"));
        site.daemon.kill();
        site.daemon.restart();
        site.daemon.docker_line(&format!("network create {kind}")).ok();
        assert!(!site.answers(8080, "plain"));
        assert_eq!(site.sh(&iptables("-S DOCKER-USER")), users);
        let rules = site.sh(&iptables("-S FORWARD"));
        assert_eq!(rules.rfind("-A FORWARD -j DOCKER-USER"), rules.find("-A"), "{rules}");
        site.survives(&iptables(&format!("-D {}", closing(8080))));
    }

    site.sh("ip6tables -A DOCKER-USER -d fd77::2 -j REJECT");
    site.daemon.docker_line("exec dual nc -w 1 fd77::2 80").refused();
    site.daemon
        .docker_line(&format!("swarm init --advertise-addr {}", site.daemon.host().address()))
        .ok();
    let service = format!("service create -d --hostname task -p 8083:80 {IMAGE} httpd -f -h /etc");
    site.daemon.docker_line(&service).ok();
    wait_until(PATIENCE, "the ingress port", || site.answers(8083, "task").then_some(()));
    site.sh(&format!("iptables -A {}", closing(8083)));
    site.await_closed(8083, "task", "a rule for an ingress port");
}

#[test]
fn containers_pass_ufw() {
    if !(can_run() && ["ufw", "iptables-legacy"].into_iter().all(require_command)) {
        return;
    }
    let site = Site::new("cp -a /etc/ufw ufw; mount --bind ufw /etc/ufw");
    site.survives("ufw --force enable");
    site.survives("ufw reload");
    site.survives("/lib/ufw/ufw-init flush-all && /lib/ufw/ufw-init start");
    site.assert_host_is_closed();

    let rules = format!("*filter\n:DOCKER-USER - [0:0]\n-A {}\nCOMMIT", closing(8080));
    site.sh(&format!("echo '{rules}' >> /etc/ufw/after.rules"));
    for change in ["ufw reload", "/lib/ufw/ufw-init flush-all && /lib/ufw/ufw-init start"] {
        site.sh(change);
        site.await_closed(8080, "plain", change);
    }
    // The ports above show only the repair for IPv4, and the one for IPv6 comes after it.
    wait_until(PATIENCE, "our rules for IPv6", || {
        site.sh("nft list chain ip6 filter FORWARD").contains("swarm bridge").then_some(())
    });
    site.assert_at_rest();
}

#[test]
fn containers_pass_firewalld() {
    // `./dev test` does not install it, since its package turns the firewall on.
    if !optional_tool(Path::new("/usr/sbin/firewalld").exists(), "needs firewalld") {
        return;
    }
    if !(can_run() && ["dbus-daemon", "iptables-legacy"].into_iter().all(require_command)) {
        return;
    }
    let site = Site::new(
        "cp -a /etc/firewalld firewalld; mount --bind firewalld /etc/firewalld
         for folder in /run/dbus /run/firewalld; do mkdir -p $folder; mount -t tmpfs none $folder; done
         dbus-daemon --system --nopidfile --nosyslog > dbus.log 2>&1",
    );
    let start = || {
        site.sh("firewalld --nofork --nopid --log-target console > /run/firewalld/log 2>&1 &
                 echo $! > /run/firewalld/pid");
        wait_until(PATIENCE, "firewalld", || {
            site.daemon.host().shell("firewall-cmd --state").success().then_some(())
        });
        site.await_traffic("firewalld's start");
    };
    start();
    site.survives("firewall-cmd --reload");
    site.survives("firewall-cmd --complete-reload");
    site.sh("kill $(cat /run/firewalld/pid)");
    wait_until(PATIENCE, "firewalld to end", || {
        (site.sh("cat /proc/$(cat /run/firewalld/pid)/cmdline || true").is_empty()).then_some(())
    });
    start();
    site.assert_host_is_closed();
    site.assert_at_rest();

    site.sh("firewall-cmd --zone public --add-port 1234/tcp");
    site.daemon.docker_line("rm -f dual").ok();
    site.daemon.docker_line("network rm dual").ok();
    assert_eq!(site.sh("firewall-cmd --zone trusted --list-interfaces"), "swarm0");
    site.daemon.docker_line("network create other").ok();
    assert_eq!(site.sh("firewall-cmd --zone trusted --list-interfaces | wc -w"), "2");
    assert_eq!(
        site.sh("firewall-cmd --zone public --list-ports"),
        "1234/tcp",
        "runtime settings stay"
    );

    let host = site.daemon.host().address();
    site.outside.shell(&format!("ip route add 172.30.0.0/16 via {host}")).ok();
    let reaches = |number, name: &str| {
        let address = (Ipv4Addr::new(172, 30, number, 9), 80).into();
        let stream = site.outside.in_network(|| TcpStream::connect_timeout(&address, ATTEMPT));
        stream.is_ok_and(|stream| serves(stream, name, ATTEMPT))
    };
    let modes = [(0, "routed"), (1, "nat-unprotected"), (2, "nat")];
    for (number, mode) in modes {
        let option = format!("-o com.docker.network.bridge.gateway_mode_ipv4={mode}");
        site.daemon
            .docker_line(&format!("network create --subnet 172.30.{number}.0/24 {option} {mode}"))
            .ok();
        site.serve(mode, &format!("--network {mode} --ip 172.30.{number}.9 -p 80"));
    }
    // An older daemon has put all bridges into the built-in zone.
    let older = "firewall-cmd --zone trusted --change-interface $(firewall-cmd --zone swarm --list-interfaces | cut -d' ' -f1)";
    for change in ["true", "firewall-cmd --reload", older] {
        site.sh(change);
        wait_until(PATIENCE, &format!("only the open modes to answer after {change}"), || {
            (modes.map(|(number, mode)| reaches(number, mode)) == [true, true, false]).then_some(())
        });
    }
    site.assert_host_is_closed();
    site.daemon.docker_line("rm -f routed").ok();
    site.daemon.docker_line("network rm routed").ok();
    assert_eq!(site.sh("firewall-cmd --zone swarm --list-interfaces | wc -w"), "1");
}

#[test]
fn a_dockerd_that_starts_later_and_our_daemon_both_work() {
    if !(can_run() && ["dockerd", "iptables-legacy"].into_iter().all(require_command)) {
        return;
    }
    let mut site = Site::new("");
    let directory = site.daemon.host().directory().display().to_string();
    let address = format!("-H unix://{directory}/stock.sock");
    let roots = format!(
        "--data-root {directory}/stock --exec-root {directory}/sx --pidfile {directory}/sp"
    );
    // dockerd sets the policy DROP when it turns forwarding on. On a busy machine it may give up waiting for containerd.
    site.sh(&format!(
        "echo 0 > /proc/sys/net/ipv4/ip_forward
         until dockerd {address} {roots}; do sleep 1; done > {directory}/stock.log 2>&1 &"
    ));
    wait_until(PATIENCE, "dockerd", || {
        site.daemon.host().shell(&format!("docker {address} info")).success().then_some(())
    });
    assert!(site.sh("iptables -S FORWARD").starts_with("-P FORWARD DROP"));
    site.sh(&format!(
        "docker {address} load -i {directory}/image.tar &&
         docker {address} run -d --name theirs -h theirs -p 9090:80 {IMAGE} httpd -f -h /etc"
    ));
    site.await_traffic("dockerd's start");

    site.daemon.stop();
    site.daemon.restart();
    site.daemon.docker_line("network create other").ok();
    site.daemon.docker_line("network rm other").ok();
    site.await_traffic("our restart");
    wait_until(PATIENCE, "dockerd's port", || site.answers(9090, "theirs").then_some(()));
    site.sh(&format!("docker {address} exec theirs nc -w 5 {} 80", site.outside.address()));
    site.assert_at_rest();
    site.sh(&format!("docker {address} rm -f theirs"));
}

/// With many tables, the daemon copies its rules from a namespace in which `nft` has loaded them.
#[test]
fn a_crowded_host_gets_the_same_rules() {
    if !(can_run() && require_command("iptables")) {
        return;
    }
    let site = Site::new("iptables -P FORWARD DROP");
    let rules = || {
        let flags = "--ipv6 --subnet 10.66.0.0/24 --subnet fd00:66::/64 -o com.docker.network.bridge.name=late";
        site.daemon.docker_line(&format!("network create {flags} late")).ok();
        site.serve("late", "--network late -p 8082:80 -p 127.0.0.1:8083:80/udp");
        let rules = site.sh(
            "nft list table ip bridge-late; nft list table ip6 bridge-late; iptables -S FORWARD",
        );
        site.daemon.docker_line("rm -f late").ok();
        assert!(!site.sh("nft list table ip bridge-late").contains("8082"));
        site.daemon.docker_line("network rm late").ok();
        rules
    };
    let usual = rules();
    site.sh("for number in $(seq 20); do nft add table ip other$number; done");
    assert_eq!(rules(), usual);
    site.survives("nft flush table ip bridge-swarm0");
    assert!(!site.daemon.log().contains("can't copy staged rules"), "{}", site.daemon.log());
}

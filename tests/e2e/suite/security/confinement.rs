//! Compares the isolation of our containers with stock Docker's: the same script inspects both, for every option that
//! restricts a container or gives it more access. A difference fails the test unless it is listed with its option and a reason.

use std::path::Path;

use swarm_testkit::{Daemon, Engine, Lab, Output, StockEngine, require, require_command};

use swarm_e2e::{IMAGE, can_run, load_image};

use crate::support::differences::{self, Excuse, Side};

/// Prints the container's permissions and what it can see, one fact per line.
const INSPECT: &str = r#"
awk '{print "mount", $4, $5, $6}' /proc/self/mountinfo
grep -E '^(Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp:|Umask|SigBlk)' /proc/self/status
echo "first $(grep CapPrm /proc/1/status)"
echo "oom $(cat /proc/self/oom_score_adj)"
echo "cgroup $(cut -d: -f2- /proc/self/cgroup | tr '\n' ' ')"
ulimit -a | sed 's/^/limit /'
echo "files $(ls /proc/self/fd | wc -l)"
stat -c 'node %A %u %g %t,%T %n' / /.dockerenv /dev /dev/* /etc/* /tmp
readlink -v /etc/mtab /dev/fd /dev/ptmx 2>&1 | sed 's/^/link /'
echo "in $(pwd), host $(hostname), home $HOME"
grep -o '_ses\.' /proc/keys | sort -u
for file in / /tmp /dev /dev/shm /etc/hosts /etc/resolv.conf /proc/sys/kernel/domainname /proc/sysrq-trigger \
    /sys/fs/cgroup /sys/fs/cgroup/pids /sys/fs/cgroup/systemd /sys/fs/cgroup/memory/memory.limit_in_bytes /sys/kernel /m; do
    [ -w $file ] && echo "writes $file"
done
mknod /tmp/disk b 254 0 2>/dev/null && echo "makes nodes" && head -c 1 /tmp/disk >/dev/null 2>&1 && echo "reads disks"
mount -t tmpfs none /tmp 2>/dev/null && echo "mounts"
unshare -U true 2>/dev/null && echo "makes user namespaces"
hostname other 2>/dev/null && echo "renames itself"
true
"#;

/// The options to test; `@` stands for a directory of the host.
const OPTIONS: [&str; 39] = [
    "",
    "--read-only",
    "--read-only --tmpfs /tmp",
    "--user 1000",
    "--user nobody --group-add 77",
    "--cap-drop ALL",
    "--cap-drop ALL --cap-add CHOWN --user 1000",
    "--cap-add SYS_ADMIN",
    "--cap-add NET_ADMIN --cap-add SYS_PTRACE",
    "--security-opt no-new-privileges",
    "--security-opt seccomp=unconfined",
    "--security-opt apparmor=unconfined",
    "--security-opt apparmor=docker-default",
    "--security-opt label=disable",
    "--security-opt systempaths=unconfined",
    "--ipc host",
    "--ipc none",
    "--ipc private",
    "--pid host",
    "--uts host",
    "--cgroupns private",
    "--cgroupns host",
    "--init",
    "--init --user 1000",
    "--tty",
    "--device /dev/net",
    "--device /dev/full:/dev/other:r",
    "--volume /dev:/dev",
    "--volume /sys/fs/cgroup:/sys/fs/cgroup:ro",
    "--volume @:/m:ro",
    "--volume @:/m --user 1000",
    "--tmpfs /t:size=1m,mode=700,exec",
    "--workdir /a/../b/./c",
    "--ulimit nofile=99:100 --ulimit core=0",
    "--oom-score-adj 300",
    "--memory 64m --pids-limit 50",
    "--sysctl net.ipv4.ip_forward=1",
    "--hostname web --domainname example.org",
    "--shm-size 1m",
];

/// Returns the facts in which the engines differ with these options. Each is safer on our side, or harmless.
fn expected_differences(options: &str) -> Vec<Excuse> {
    let mut expected = Vec::new();
    let mut expect = |side, text: &str| {
        expected.push(Excuse { side, text: text.to_owned(), is_optional: false });
    };
    if options != "--security-opt systempaths=unconfined" {
        // Newer versions of Docker hide this file, too.
        expect(Side::Ours, "mount /null /proc/interrupts ");
    }
    if options.starts_with("--init") {
        // Our init is not a separate file.
        expect(Side::Stock, "mount /usr/bin/tini-static /sbin/docker-init ");
    }
    if options == "--volume /dev:/dev" {
        // Files are hidden by a read-only bind of the host's /dev/null, whatever the user's /dev contains.
        for file in ["kcore", "keys", "latency_stats", "sched_debug", "timer_list", "timer_stats"] {
            if Path::new("/proc").join(file).exists() {
                expect(Side::Both, &format!("mount /null /proc/{file} "));
            }
        }
    }
    let has_hierarchies = !Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    if has_hierarchies && options == "--volume /sys/fs/cgroup:/sys/fs/cgroup:ro" {
        // Newer versions of Docker apply a read-only bind to the mounts below it, too.
        let entries = std::fs::read_dir("/sys/fs/cgroup").expect("list the hierarchies").flatten();
        for hierarchy in entries.map(|entry| entry.path()).filter(|path| !path.is_symlink()) {
            expect(Side::Stock, &format!("mount / {} rw,", hierarchy.display()));
            expect(Side::Ours, &format!("mount / {} ro,", hierarchy.display()));
        }
    } else if has_hierarchies {
        // runc leaves the parent directory of the hierarchies writable.
        expect(Side::Stock, "mount / /sys/fs/cgroup rw,");
        expect(Side::Ours, "mount / /sys/fs/cgroup ro,");
    }
    expected
}

/// Returns the facts that a container with these options reports, without what differs between any two containers.
fn facts_of_container(engine: &impl Engine, options: &str) -> Vec<String> {
    let directory = engine.host().directory().join("shared");
    std::fs::create_dir_all(&directory).expect("a directory to share");
    let options = options.replace('@', directory.to_str().expect("plain"));
    let mut arguments = vec!["run", "--rm", "--network", "none"];
    arguments.extend(options.split(' ').filter(|word| !word.is_empty()));
    arguments.extend([IMAGE, "sh", "-c", INSPECT]);
    let Output { status, stdout, stderr, .. } = engine.docker(&arguments);
    let root = engine.host().directory().to_str().expect("plain").to_owned();
    let cgroup = engine.host().cgroup().path().display().to_string();
    let mut facts: Vec<String> = format!("exit {status}\n{stdout}\n{stderr}")
        .lines()
        .map(|line| {
            plain(
                &line
                    .replace(&root, "ROOT")
                    .replace(&cgroup, "/PARENT")
                    .replace(engine.host().name(), "HOST"),
            )
        })
        .collect();
    facts.sort();
    facts.dedup();
    facts
}

/// Replaces long hexadecimal identifiers.
fn plain(line: &str) -> String {
    let mut plain = String::new();
    let mut word = String::new();
    for character in line.chars().chain(['\n']) {
        if character.is_ascii_hexdigit() {
            word.push(character);
            continue;
        }
        let is_id = [12, 64].contains(&word.len());
        plain.push_str(if is_id { "ID" } else { &word });
        word.clear();
        plain.push(character);
    }
    plain.trim_end().to_owned()
}

#[test]
fn options_change_isolation_as_in_docker() {
    if !can_run() || !require_command("dockerd") {
        return;
    }
    let lab = Lab::new();
    let stock = StockEngine::start(lab.host("docker1"), &[]);
    let ours = Daemon::start(lab.host("swarm1"), &[]);
    let version = stock.docker(&["version", "--format", "{{.Server.Version}}"]).ok();
    if !require(version.starts_with("20.10."), "the differences are listed for Docker 20.10") {
        return;
    }
    load_image(&stock);
    load_image(&ours);
    let mut differences = Vec::new();
    for options in OPTIONS {
        let expected = expected_differences(options);
        let complaints = differences::compare(
            &facts_of_container(&stock, options),
            &facts_of_container(&ours, options),
            &expected,
        );
        differences.extend(complaints.iter().map(|complaint| format!("{options:40} {complaint}")));
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

//! What the built-in runtime makes of a container's options.

use swarm_e2e::{IMAGE, can_run, load_image};
use swarm_testkit::{Daemon, Engine, Lab, Output};

use super::spawner::{parent, shim_of};

/// Prints what a container has, without the numbers and names that differ between two runs. It also leaves out the
/// directory of the hierarchies, which only runc leaves writable.
const SURVEY: &str = r"
    grep -E '^(Umask|Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp:|NSsid)' /proc/$$/status
    cat /proc/$$/oom_score_adj /proc/sys/kernel/domainname
    pwd; hostname; tty; ulimit -n; ls /proc/self/fd
    stat -c '%N %A %u:%g %t,%T' /dev/*
    sed -E 's/[0-9a-f]{64}/ID/' /proc/$$/cgroup
    grep -v ' /null ' /proc/$$/mountinfo | sed -E 's/:[0-9]+//g; s/( - [^ ]+).*/\1/' | cut -d ' ' -f 5- |
        grep -vE '^(/ |/sys/fs/cgroup/unified|/sys/fs/cgroup .*tmpfs)' | sed -E '/ cgroup$/s/ master//' | sort
    grep ' /null ' /proc/$$/mountinfo | cut -d ' ' -f 5 | sort
    cd /sys/fs/cgroup
    cat memory/memory.limit_in_bytes memory/memory.memsw.limit_in_bytes memory/memory.soft_limit_in_bytes \
        cpu/cpu.cfs_quota_us cpuset/cpuset.cpus pids/pids.max memory.max memory.swap.max cpu.max pids.max 2>/dev/null
    sort devices/devices.list 2>/dev/null
    true";

fn start() -> Option<Daemon> {
    let flags = ["--add-runtime=peer=runc"];
    let daemon = can_run().then(|| Daemon::start(Lab::new().host("node"), &flags))?;
    load_image(&daemon);
    Some(daemon)
}

fn run(daemon: &Daemon, flags: &str, script: &str) -> Output {
    daemon.docker_line_with(&format!("run --rm {flags} {IMAGE} sh -c"), &[script])
}

#[test]
fn a_container_gets_what_runc_gives_it() {
    let Some(daemon) = start() else { return };
    for flags in [
        "--network none",
        "--tty --user 1000:5 --group-add 7 --workdir /new --domainname example.org",
        "--read-only --tmpfs /a:ro,noatime -v inner:/a/b:ro --tmpfs /c:exec,size=1m --ipc none",
        "--memory 20m --memory-reservation 10m --cpus 0.5 --cpuset-cpus 0 --pids-limit 30",
        "--cap-drop all --security-opt no-new-privileges --oom-score-adj 200 --cgroupns private",
        "--device /dev/zero:/dev/in/zero --tmpfs /sys/class/net/lo/queues",
    ] {
        let flags = format!("--hostname same --ulimit nofile=100 {flags}");
        let ours = run(&daemon, &flags, SURVEY).ok();
        let of_runc = run(&daemon, &format!("--runtime peer {flags}"), SURVEY).ok();
        assert!(ours.contains("/proc/sys ro,"), "{ours}");
        assert!(ours == of_runc, "{flags}\nours:\n{ours}\nrunc:\n{of_runc}");
    }
}

#[test]
fn a_failed_start_names_its_cause() {
    let Some(daemon) = start() else { return };
    for (flags, cause) in [
        ("--tmpfs /a:size=much", "to rootfs at \"/a\": data: size=much"),
        ("--sysctl net.nothing=1", "sysctl net.nothing: write /proc/sys/net/nothing"),
        ("--network host --sysctl net.core.somaxconn=7", "not allowed in host network namespace"),
        ("--cpu-quota 999999999999999999", "failed to write \"999999999999999999\""),
        ("--ulimit nofile=99999999999", "error setting rlimit RLIMIT_NOFILE"),
    ] {
        let output = run(&daemon, flags, "echo ran");
        assert!(output.stdout.is_empty() && output.stderr.contains(cause), "{flags}: {output}");
    }
}

#[test]
fn the_runtime_needs_little_of_a_container_s_limits() {
    let Some(daemon) = start() else { return };
    assert_eq!(
        run(&daemon, "--ulimit nofile=8 --pids-limit 1 --memory 6m", "echo ran").ok(),
        "ran"
    );
}

/// With a `/dev` of the user, a mask is the host's `/dev/null`.
#[test]
fn a_mask_takes_writes_but_no_changes() {
    let Some(daemon) = start() else { return };
    let output =
        run(&daemon, "-v own:/dev", "echo text > /proc/interrupts && chmod +r /proc/interrupts");
    assert!(output.stderr.starts_with("chmod: /proc/interrupts: Read-only"), "{output}");
}

/// snapd keeps such files in `/run`, and monitoring tools bind the host's root.
#[test]
fn a_bind_may_contain_the_file_of_a_mount_namespace() {
    let Some(daemon) = start() else { return };
    let directory = daemon.host().directory().join("snaps").display().to_string();
    // The kernel binds only a namespace with a higher number than the host's, and each processor has its own numbers.
    let script = format!(
        "set -e; mkdir {directory}; mount --make-private -t tmpfs snaps {directory}; cd {directory}; touch app.mnt
         for cpu in $(seq 0 $(($(nproc --all) - 1))); do taskset -c $cpu unshare --mount=app.mnt true && exit; done"
    );
    daemon.host().shell(&script).ok();
    assert_eq!(run(&daemon, &format!("-v {directory}:/snaps"), "ls /snaps").ok(), "app.mnt");
}

#[test]
fn a_device_may_replace_a_standard_one() {
    let Some(daemon) = start() else { return };
    assert_eq!(
        run(&daemon, "--device /dev/urandom:/dev/random", "stat -c %t:%T /dev/random").ok(),
        "1:9"
    );
}

#[test]
fn a_tmpfs_gets_the_flags_of_its_file_system() {
    let Some(daemon) = start() else { return };
    let mount = run(&daemon, "--tmpfs /a:sync,dirsync", "grep ' /a ' /proc/mounts").ok();
    assert!(mount.contains(",sync,dirsync"), "{mount}");
}

#[test]
fn a_tmpfs_at_dev_has_devices_that_work() {
    let Some(daemon) = start() else { return };
    assert_eq!(run(&daemon, "--tmpfs /dev", "head -c 3 /dev/zero | wc -c").ok(), "3");
}

#[test]
fn a_container_may_have_more_mounts_than_open_files() {
    let Some(daemon) = start() else { return };
    let other = daemon.docker_line(&format!("run --detach {IMAGE} sleep 600")).ok();
    let spawner = parent(shim_of(&daemon, &other));
    daemon.host().shell(&format!("prlimit --pid {spawner} --nofile=64:")).ok();
    let flags: Vec<_> = (0..100).map(|number| format!("--tmpfs /m/{number}")).collect();
    let script = "grep -c ' /m/' /proc/mounts; ulimit -n";
    assert_eq!(run(&daemon, &flags.join(" "), script).ok(), "100\n64");
}

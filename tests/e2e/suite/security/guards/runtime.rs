//! What a process can reach while the runtime starts it, and how it is confined afterwards.

use std::os::unix::fs::MetadataExt as _;

use serde_json::json;
use swarm_e2e::{IMAGE, await_output, can_run, request};
use swarm_testkit::{Engine, Lab, optional, require_buildkit_client};

use super::ways::{self, STARTS};
use super::{Site, assert_refused};

fn site() -> Option<Site> {
    require_buildkit_client().then(|| Site::start(&[]))?
}

#[test]
fn no_directory_is_open_while_a_program_is_looked_up() {
    let Some(site) = site() else { return };
    // The program `.` is "denied" in any directory of the PATH, and "not found" if there is none.
    let descriptors: Vec<_> = (3..100).map(|fd| format!("/proc/self/fd/{fd}")).collect();
    site.image("open", "", &[&format!("ENV PATH={}", descriptors.join(":"))]);
    for way in ways::all() {
        let output = site.enter(way, "open", &["."]);
        assert!(output.contains("executable file not found in $PATH"), "{way:?}: {output}");
    }
    assert_refused(site.docker_line("run --rm --env PATH=/ open ."), "permission denied");
}

#[test]
fn no_working_directory_leads_out_of_the_container() {
    let Some(site) = site() else { return };
    let pid = site.sh("cd outside; sleep 1000 >/dev/null 2>&1 & echo $!");
    let outside = format!("/proc/{pid}/cwd");
    let config = json!({
        "Image": IMAGE, "Cmd": ["sleep", "1000"], "User": "1000", "WorkingDir": "/tmp/own/app",
        "HostConfig": { "PidMode": "host", "CapDrop": ["ALL"], "NetworkMode": "none", "Tmpfs": { "/tmp/own": "" } },
    });
    let refusal = "it is outside the container's root";
    let output = site.as_health_check(config, &["cat", "marker"], || {
        let own = site.docker_line("inspect --format {{.State.Pid}} entered").ok();
        let inside = format!("/proc/{own}/root/tmp");
        assert_eq!(site.docker_line(&format!("exec -w {inside} entered pwd")).ok(), "/tmp");
        site.docker_line("exec -u 0 -w / entered rmdir /tmp/own/app").ok();
        site.docker_line(&format!("exec -w / entered ln -s {outside} /tmp/own/app")).ok();
        assert_refused(site.docker_line("exec entered cat marker"), refusal);
    });
    assert!(output.contains(refusal), "{output}");
    site.docker_line(&format!("run --rm --pid host -w {outside} {IMAGE} cat marker")).refused();
    site.image("linked", &format!("ln -s {outside} app"), &["WORKDIR /app"]);
    site.docker_line("run --rm --pid host linked cat marker").refused();
}

/// The C library would open this pipe to find the image's name service modules, and wait for ever.
#[test]
fn an_empty_home_makes_the_runtime_load_nothing_from_the_image() {
    let Some(site) = site() else { return };
    site.image("homeless", "mkfifo etc/nsswitch.conf", &["ENV HOME="]);
    for way in ways::all() {
        let output =
            site.enter(way, "homeless", &["/bin/sh", "-c", "echo home is [$(env | grep ^HOME)]"]);
        assert!(output.contains("home is [HOME=]"), "{way:?}: {output}");
    }
}

#[test]
fn every_way_in_is_confined() {
    let Some(site) = site() else { return };
    site.image("plain", "", &[]);
    let script = "echo $(grep -e CapInh -e CapAmb -e CapBnd -e Seccomp: /proc/self/status) \
                  open $(ls /proc/self/fd) input $(stat -Lc %d:%i /dev/stdin) end";
    let null = std::fs::metadata("/dev/null").expect("the host's device");
    for way in ways::all() {
        let output = site.enter(way, "plain", &["/bin/sh", "-c", script]);
        // As in Docker, a plugin has no seccomp filter.
        let seccomp = if way == ways::Way::Plugin { 0 } else { 2 };
        let expected = format!(
            "CapInh: 0000000000000000 CapBnd: 00000000a80425fb CapAmb: 0000000000000000 Seccomp: {seccomp} \
             open 0 1 2 3 input "
        );
        assert!(output.contains(&expected), "{way:?}: {output}");
        let of_host = format!("input {}:{} end", null.dev(), null.ino());
        assert!(!output.contains(&of_host), "{way:?} can change the host's /dev/null");
    }
    assert_refused(site.docker_line("run --rm --init plain ls /proc/1/exe/"), "Permission denied");
}

#[test]
fn an_image_chooses_no_other_ids_than_those_asked_for() {
    let Some(site) = site() else { return };
    site.image("numbers", "echo 1000:x:0:0::/: >> etc/passwd; echo 1000:x:0: >> etc/group", &[]);
    site.docker_line("run -d --name numbers numbers sleep 1000").ok();
    for line in ["run --rm --user 1000:1000 numbers id", "exec --user 1000:1000 numbers id"] {
        assert_eq!(site.docker_line(line).ok(), "uid=1000 gid=1000 groups=1000", "{line}");
    }
    assert_refused(site.docker_line("run --rm --user 4294967296 numbers id"), "must be in range");
}

#[test]
fn the_files_of_users_and_groups_cannot_hold_up_the_daemon() {
    let Some(site) = site() else { return };
    site.image("pipes", "rm etc/passwd etc/group; mkfifo etc/passwd etc/group", &[]);
    for way in STARTS {
        let output = site.enter(way, "pipes", &["/bin/sh", "-c", "echo ran $((1 + 1))"]);
        assert!(output.contains("ran 2"), "{way:?}: {output}");
    }
    site.docker_line(&format!("run -d --name huge {IMAGE} sleep 1000")).ok();
    site.docker_line("exec huge truncate -s 1000G /etc/passwd /etc/group").ok();
    site.docker_line("exec --user nobody:nogroup huge true").ok();
}

#[test]
fn a_privileged_container_keeps_only_a_seccomp_profile_of_its_own() {
    let Some(host) = can_run().then(|| Lab::new().host("node")) else { return };
    let rule = json!({ "names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO" });
    let profile = host.directory().join("profile.json");
    let text = json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule] }).to_string();
    std::fs::write(&profile, text).expect("write the profile");
    let profile = profile.display();
    let site = Site::on(host, &[&format!("--seccomp-profile={profile}")]);
    let mkdir = |flags: &str| site.docker_line(&format!("run --rm {flags} {IMAGE} mkdir /new"));
    assert_refused(mkdir(""), "not permitted");
    mkdir("--privileged").ok();
    assert_refused(
        mkdir(&format!("--privileged --security-opt seccomp={profile}")),
        "not permitted",
    );
}

#[test]
fn names_add_no_lines_to_the_files_in_etc() {
    let Some(site) = Site::start(&[]) else { return };
    let create = |mut config: serde_json::Value| {
        config["Image"] = IMAGE.into();
        request(&site.daemon, "POST", "/containers/create", config.to_string().as_bytes())
    };
    let name = "a\n192.0.2.1 b";
    for config in [
        json!({ "Hostname": name }),
        json!({ "Hostname": "a\rb" }),
        json!({ "Domainname": name }),
        json!({ "HostConfig": { "ExtraHosts": [format!("{name}:192.0.2.2")] } }),
        json!({ "HostConfig": { "Links": [format!("base:{name}")] } }),
    ] {
        let (status, answer) = create(config.clone());
        assert_eq!(status, 400, "{config}");
        assert!(answer.to_string().contains("contains a line end"), "{answer}");
    }
    assert_eq!(create(json!({ "HostConfig": { "ExtraHosts": ["one two:192.0.2.2"] } })).0, 201);
}

/// An abstract socket belongs to a network namespace, and has no permissions.
#[test]
fn the_host_s_network_has_no_abstract_socket_of_ours() {
    let Some(site) = Site::start(&[]) else { return };
    site.docker_line("network create own").ok();
    site.docker_line(&format!("run -d --name web --network own -p 8080:80 {IMAGE} sleep 1000"))
        .ok();
    let list = ["run", "--rm", "--network", "host", IMAGE, "cat", "/proc/net/unix"];
    let sockets = await_output(&site.daemon, &list, |text| text.contains("docker.sock"));
    assert!(!sockets.contains(" @"), "{sockets}");
}

#[test]
fn a_hook_that_runs_a_program_of_the_image_is_confined() {
    let script = "grep -e CapEff -e Seccomp: /proc/self/status > /seen; cat >> /seen";
    let Some(site) = Site::with_hook("startContainer", script) else { return };
    site.create_with_hook("hooked", &["sh", "-c", "echo $(cat /seen)"]);
    let seen = site.docker_line("start --attach hooked").ok();
    assert!(seen.starts_with("CapEff: 00000000a80425fb Seccomp: 2 {"), "{seen}");
    assert!(seen.contains(r#""status":"created""#), "{seen}");
}

fn has_apparmor(site: &Site) -> bool {
    let options = site.docker_line("info --format {{.SecurityOptions}}").ok();
    optional(options.contains("apparmor"), "needs a kernel with AppArmor")
}

#[test]
fn the_sockets_of_cryptography_and_of_the_hypervisor_are_refused() {
    let Some(site) = Site::start(&[]) else { return };
    let open = |flags: &str, family: i32| {
        let line = format!("run --rm {flags} -v /:/host:ro {IMAGE} chroot /host perl -e");
        let script = format!("socket(S, {family}, 5, 0) or die $!");
        site.daemon.docker_line_with(&line, &[&script])
    };
    open("", nix::libc::AF_UNIX).ok();
    let has_apparmor = has_apparmor(&site);
    for family in [nix::libc::AF_ALG, nix::libc::AF_VSOCK] {
        assert_refused(open("", family), "Operation not permitted");
        // Seccomp can't see the family in socketcall(2).
        if has_apparmor {
            assert_refused(open("--security-opt seccomp=unconfined", family), "Permission denied");
        }
    }
}

#[test]
fn every_way_in_is_under_the_apparmor_profile() {
    let Some(site) = site().filter(has_apparmor) else { return };
    site.image("plain", "", &[]);
    let script =
        "echo $(cat /proc/1/attr/current /proc/self/attr/current) && kill -CONT 1 && echo sent $?";
    for way in ways::all().filter(|way| *way != ways::Way::Plugin) {
        let output = site.enter(way, "plain", &["/bin/sh", "-c", script]);
        let is_confined = output.contains("docker-default (enforce) docker-default (enforce)");
        assert!(is_confined && output.contains("sent 0"), "{way:?}: {output}");
    }
    let flags = "--init --user 1000 --security-opt no-new-privileges";
    let profile =
        site.docker_line(&format!("run --rm {flags} plain cat /proc/1/attr/current")).ok();
    assert_eq!(profile, "docker-default (enforce)");
}

/// The script begins as that of Docker in Docker does.
#[test]
fn a_privileged_container_stays_within_its_cgroup() {
    let Some(site) = Site::start(&[]) else { return };
    let version = site.docker_line("info --format {{.CgroupVersion}}").ok();
    if !optional(version == "2", "needs cgroups of version 2") {
        return;
    }
    let options = || site.sh("findmnt -no FS-OPTIONS /sys/fs/cgroup");
    let before = options();
    let script = "cd /sys/fs/cgroup; test $(cat /proc/1/cgroup) = 0::/ && mkdir init && echo 1 > init/cgroup.procs &&
                  echo +memory > cgroup.subtree_control && echo ready && exec sleep 1000";
    let run =
        ["run", "-d", "--name", "outer", "--privileged", "-m", "64m", IMAGE, "sh", "-c", script];
    site.daemon.docker(&run).ok();
    await_output(&site.daemon, &["logs", "outer"], |text| text.contains("ready"));
    let seen = site.docker_line("exec outer cat /proc/self/cgroup /sys/fs/cgroup/memory.max").ok();
    assert_eq!(seen, "0::/init\n67108864");
    assert_eq!(options(), before);
    site.docker_line("rm -f outer").ok();
}

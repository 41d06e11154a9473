//! Links in images and volumes that would lead the runtime's mounts and files elsewhere.

use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use swarm_e2e::{IMAGE, PATIENCE};
use swarm_testkit::{Engine, require_buildkit_client, wait_until};

use super::ways::STARTS;
use super::{Site, assert_refused};
use crate::containers::spawner::{parent, shim_of};

fn site() -> Option<Site> {
    require_buildkit_client().then(|| Site::start(&[]))?
}

#[test]
fn links_at_the_mount_points_of_every_container_change_nothing_on_the_host() {
    let Some(site) = site() else { return };
    let check =
        "test -c /dev/null -a -e /proc/1 -a -d /sys/kernel -a -f /etc/hosts && echo ran $((1 + 1))";
    for (image, script) in [
        (
            "folders",
            "rm -r dev proc sys etc; for name in dev proc sys etc; do ln -s $OUTSIDE $name; done",
        ),
        (
            "files",
            "for name in hosts hostname resolv.conf; do ln -sf $OUTSIDE/$name etc/$name; done",
        ),
        ("kernel", "ln -sf /dev/null etc/resolv.conf; ln -sf ../proc/version etc/hosts"),
        ("plain", "rm -r dev proc sys etc; touch dev proc sys etc"),
    ] {
        site.image(image, &format!("mkdir -p .$OUTSIDE; {script}"), &[]);
        for way in STARTS {
            let output = site.enter(way, image, &["/bin/sh", "-c", check]);
            assert!(output.contains("ran 2"), "{image}, {way:?}: {output}");
            site.assert_outside_is_unchanged(&format!("{image}, {way:?}"));
        }
    }
}

#[test]
fn no_volume_covers_proc_or_the_root() {
    let Some(site) = site() else { return };
    let links = "ln -s /proc to-proc; ln -s / to-root; ln -s /proc/sys to-sys; ln -s $OUTSIDE out";
    site.image("links", links, &[]);
    for (target, why) in [
        ("/proc", "it is not of type proc"),
        ("/to-proc", "it is not of type proc"),
        ("/to-root", "it is the container's root"),
        ("/to-sys", "it is inside /proc"),
    ] {
        assert_refused(site.docker_line(&format!("run --rm --volume {target} links true")), why);
        assert_refused(site.docker_line(&format!("run --rm --tmpfs {target} links true")), why);
        assert_refused(
            site.build(&format!("FROM links\nRUN --mount=type=cache,target={target} true")),
            why,
        );
    }
    site.docker_line("run --rm --volume /proc:/proc links test -e /proc/self/stat").ok();
    site.docker_line("run --rm --volume /sys:/sys:ro links test -d /sys/kernel").ok();
    site.docker_line("run --rm --volume /out/new links touch /out/new/file").ok();
    site.assert_outside_is_unchanged("a volume below a link");
}

#[test]
fn the_files_in_an_own_dev_redirect_neither_masks_nor_the_console() {
    let Some(site) = Site::start(&[]) else { return };
    site.image("marked", "echo own > marker", &[]);
    site.sh(
        "mkdir dev pipe; ln -s /marker dev/console; ln -s /marker dev/null; mkfifo pipe/console",
    );
    for dev in ["dev", "pipe"] {
        let flags = format!("--tty --volume {}:/dev", site.path(dev));
        assert_eq!(
            site.docker_line(&format!("run --rm {flags} marked cat /proc/keys /marker")).ok(),
            "own"
        );
    }
}

#[test]
fn a_file_mounted_in_proc_gets_no_sysctl() {
    let Some(site) = Site::start(&[]) else { return };
    let marker = format!("{}/marker:/proc/sys/kernel/ns_last_pid", site.outside.display());
    let flags = format!("--volume {marker} --sysctl kernel.shmmni=99");
    assert_eq!(
        site.docker_line(&format!("run --rm {flags} {IMAGE} cat /proc/sys/kernel/shmmni")).ok(),
        "99"
    );
    assert_refused(
        site.docker_line(&format!("run --rm --cgroup-parent a/../.. {IMAGE} true")),
        "..",
    );
    site.assert_outside_is_unchanged("a sysctl");
}

#[test]
fn mounts_inside_a_volume_work() {
    let Some(site) = Site::start(&[]) else { return };
    let flags = format!(
        "--user 1000 -v outer:/a -v inner:/a/b/c -v {}/marker:/a/b/c/d/file:ro --tmpfs /a/t:mode=750,noatime",
        site.outside.display()
    );
    let script = "cat /a/b/c/d/file; stat -c '%u %a' /a/b /a/t; grep -o ' /a/.* r[ow],[^ ]*' /proc/self/mountinfo";
    let line = format!("run --rm {flags} {IMAGE} sh -c");
    let output = site.daemon.docker_line_with(&line, &[script]).ok();
    assert!(output.starts_with("secret\n0 755\n0 750\n"), "{output}");
    for mount in [" /a/t rw,nosuid,nodev,noexec,noatime", " /a/b/c rw,", " /a/b/c/d/file ro,"] {
        assert!(output.contains(mount), "{mount} is not in {output}");
    }
    assert_refused(
        site.docker_line(&format!("run --rm -v outer:/a:ro -v inner:/a/new {IMAGE} true")),
        "/a/new",
    );
    let file = format!("{}/marker:/a/b", site.outside.display());
    let mismatch = site.docker_line(&format!("run --rm -v outer:/a -v {file} {IMAGE} true"));
    assert_refused(mismatch, "marker\" to rootfs at \"/a/b\": not a directory");
    site.sh("mkdir devices; ln -s $OUTSIDE devices/link");
    let device = |path: &str| {
        let flags = format!("-v {}:/dev/x --device /dev/zero:{path}", site.path("devices"));
        site.docker_line(&format!("run --rm {flags} {IMAGE} test -c {path}"))
    };
    for _ in 0..2 {
        device("/dev/x/in/zero").ok();
    }
    device("/dev/x/link/zero").refused();
    site.assert_outside_is_unchanged("a device below a link");
}

/// A stopped spawner holds each start between the daemon's look at the volume and the mount.
#[test]
fn a_link_that_appears_in_a_shared_volume_fails_the_start() {
    let Some(site) = Site::start(&[]) else { return };
    let other = site.docker_line(&format!("run --detach {IMAGE} sleep 600")).ok();
    let spawner = parent(shim_of(&site.daemon, &other));
    site.sh("mkdir shared; mount --bind shared shared; mount --make-shared shared");
    for (propagation, target) in [("rprivate", "/"), ("rslave", "/proc")] {
        site.sh("rm -rf shared/*; mkdir -p shared/folder/sys");
        let binds =
            format!("-v {}:/shared:{propagation} -v inner:/shared/folder/sys", site.path("shared"));
        let id = site.docker_line(&format!("create {binds} {IMAGE} true")).ok();
        kill(spawner, Signal::SIGSTOP).expect("stop the spawner");
        let mut start = site.daemon.docker_command(&["start", &id]);
        let start = start.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("docker");
        let specification = site.path(&format!("exec/containers/{id}/config.json"));
        wait_until(PATIENCE, "the bundle", || std::fs::metadata(&specification).ok());
        site.sh(&format!("mv shared/folder shared/moved; ln -s {target} shared/folder"));
        kill(spawner, Signal::SIGCONT).expect("continue the spawner");
        let error =
            String::from_utf8(start.wait_with_output().expect("docker").stderr).expect("text");
        assert!(error.contains("\"folder\" has become a symbolic link"), "{propagation}: {error}");
    }
}

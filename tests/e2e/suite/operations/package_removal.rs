//! Removing the package harms nothing that is not ours. `./dev machines` tests the removal of a working node.

use std::process::Command;

const SANDBOX: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/package_removal.sh");
const POSTRM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/debian/postrm");

/// Asserts that each of these shell commands succeeds in a root of their own.
fn assert_commands_succeed(commands: &str) {
    if !swarm_testkit::require_root() {
        return;
    }
    let output = Command::new("unshare")
        .args(["--mount", "--pid", "--net", "--fork", "sh", SANDBOX, POSTRM, commands])
        .output()
        .expect("unshare");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_removal_before_the_first_start_unmounts_nothing() {
    assert_commands_succeed(
        "mount -t tmpfs other /srv
        /postrm remove
        /postrm purge
        mountpoint /srv",
    );
}

#[test]
fn a_purge_deletes_the_data_but_nothing_through_a_mount() {
    assert_commands_succeed(
        r#"touch /srv/kept
        for name in plain 'a 1' 'a\040' "$(printf 'a\tb')"; do
          mkdir -p "/var/lib/swarm/$name"
          mount --bind /srv "/var/lib/swarm/$name"
        done
        /postrm purge
        test -e /srv/kept
        test ! -e /var/lib/swarm"#,
    );
}

#[test]
fn a_purge_keeps_what_is_behind_a_link() {
    assert_commands_succeed(
        "mkdir -p '/srv/my disk/photos' '/srv/my disk/overlay/router'
        mount -t tmpfs photos '/srv/my disk/photos'
        mount -t tmpfs router '/srv/my disk/overlay/router'
        touch '/srv/my disk/photos/kept' '/srv/my disk/overlay/router/gone'
        ln -s '/srv/my disk' /var/lib/swarm
        /postrm purge 2>/said
        test -e '/srv/my disk/photos/kept'
        test ! -e '/srv/my disk/overlay/router/gone'
        grep 'is kept, since it is a link to /srv/my disk' /said",
    );
}

#[test]
fn a_purge_keeps_the_data_of_a_running_daemon() {
    assert_commands_succeed(
        "mkdir -p /var/lib/swarm/volumes
        flock /var/lib/swarm/daemon.lock /postrm purge 2>/said
        test -e /var/lib/swarm/volumes
        grep 'a daemon still uses it' /said
        /postrm purge
        test ! -e /var/lib/swarm",
    );
}

#[test]
fn a_purge_keeps_data_whose_mounts_it_cannot_see() {
    assert_commands_succeed(
        "mkdir -p /var/lib/swarm/volumes /srv/var/lib/swarm
        DPKG_ROOT=/srv /postrm purge
        umount /proc
        /postrm purge
        test -e /var/lib/swarm/volumes",
    );
}

#[test]
fn a_removal_takes_only_our_link_from_dockers_directory() {
    assert_commands_succeed(
        "mkdir /var/lib/docker /srv/volumes
        ln -s /srv/volumes /var/lib/docker/volumes
        /postrm remove
        test -L /var/lib/docker/volumes
        touch /srv/daemon.lock
        /postrm remove
        test ! -L /var/lib/docker/volumes",
    );
}

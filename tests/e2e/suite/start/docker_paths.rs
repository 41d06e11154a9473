//! `--docker-paths`: dockerd's socket and volume directory, on hosts that have their own `/run` and `/var/lib`.

use swarm_e2e::{IMAGE, PATIENCE, can_run, file_on};
use swarm_testkit::{
    Daemon, Engine, Host, Lab, Output, busybox_image_tar, require_command, wait_until,
};

/// Hides the machine's Docker from a host. Its dockerd remains available as `/run/elsewhere`.
const WITHOUT_DOCKER: &str = r#"
mount -n -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/lib
[ -L /var/run ] || mount --bind /run /var/run
[ ! -d /snap ] || mount -t tmpfs tmpfs /snap
[ ! -d /etc/docker ] || mount -t tmpfs tmpfs /etc/docker
if dockerd=$(command -v dockerd); then touch /run/elsewhere; mount --bind $dockerd /run/elsewhere; fi
for folder in /usr/bin /usr/sbin /usr/local/bin /usr/local/sbin; do
    mkdir -p /run/upper$folder /run/work$folder
    mount -t overlay -o lowerdir=$folder,upperdir=/run/upper$folder,workdir=/run/work$folder overlay $folder
    rm -f $folder/dockerd
done
printf 'root:x:0:\ndocker:x:4242:\n' > /run/group
mount --bind /run/group /etc/group
"#;
const DOCKER: &str = "docker --host unix:///var/run/docker.sock";
/// Prints the types of both paths, as far as they exist.
const TYPES: &str = "stat -c %F /var/run/docker.sock /var/lib/docker/volumes || true";

#[test]
fn containers_can_mount_both_paths() {
    let Some(mut daemon) = start() else { return };
    daemon.kill();
    restart(&mut daemon);
    assert_eq!(
        shell_in_c_locale(daemon.host(), "stat -c '%g %a' /var/run/docker.sock"),
        "4242 660"
    );
    let image = file_on(&daemon, "image.tar", &busybox_image_tar(IMAGE));
    shell_in_c_locale(daemon.host(), &format!("{DOCKER} load --input {}", image.display()));
    let run = format!(
        "{DOCKER} run --rm -v data:/data -v /var/run/docker.sock:/api \
         --mount type=bind,source=/var/lib/docker/volumes,target=/volumes {IMAGE} \
         sh -c 'echo hello > /data/file; test -S /api && cat /volumes/data/_data/file'"
    );
    assert_eq!(shell_in_c_locale(daemon.host(), &run), "hello");
    daemon.stop();
    assert_eq!(shell_in_c_locale(daemon.host(), TYPES), "");
}

#[test]
fn an_installed_dockerd_and_its_data_are_left_alone() {
    let Some(mut daemon) = start() else { return };
    shell_in_c_locale(daemon.host(), "touch /usr/bin/dockerd");
    wait_until(PATIENCE, "both paths to be free", || {
        shell_in_c_locale(daemon.host(), TYPES).is_empty().then_some(())
    });
    daemon.stop();
    restart(&mut daemon);
    assert_eq!(shell_in_c_locale(daemon.host(), TYPES), "");

    daemon.stop();
    shell_in_c_locale(daemon.host(), "rm /usr/bin/dockerd; mkdir -p /var/lib/docker/volumes/old");
    restart(&mut daemon);
    assert_eq!(shell_in_c_locale(daemon.host(), TYPES), "socket\ndirectory");
    daemon.stop();
    assert_eq!(shell_in_c_locale(daemon.host(), "ls /var/lib/docker/volumes"), "old");
}

#[test]
fn a_dockerd_that_starts_later_gets_both_paths() {
    if !require_command("dockerd") {
        return;
    }
    let Some(mut daemon) = start() else { return };
    daemon.docker(&["volume", "create", "ours"]).ok();
    // On a busy machine dockerd may give up waiting for its containerd.
    let dockerd = "/run/elsewhere --bridge none --iptables=false --storage-driver vfs --pidfile /run/other.pid";
    shell_in_c_locale(
        daemon.host(),
        &format!("until {dockerd}; do sleep 1; done > /run/log 2>&1 &"),
    );
    let root = format!("{DOCKER} info --format '{{{{.DockerRootDir}}}}' || true");
    wait_until(PATIENCE, "dockerd", || {
        (shell_in_c_locale(daemon.host(), &root) == "/var/lib/docker").then_some(())
    });
    daemon.stop();
    restart(&mut daemon);
    assert_eq!(shell_in_c_locale(daemon.host(), &format!("{DOCKER} volume ls --quiet")), "");
    assert_eq!(shell_in_c_locale(daemon.host(), TYPES), "socket\ndirectory");
    assert_eq!(daemon.docker(&["volume", "ls", "--quiet"]).ok(), "ours");
}

fn start() -> Option<Daemon> {
    can_run().then(|| {
        let host = Lab::new().host("host");
        shell_in_c_locale(&host, WITHOUT_DOCKER);
        let daemon = Daemon::start(host, &["--docker-paths"]);
        daemon.docker(&["version"]).ok();
        assert_eq!(shell_in_c_locale(daemon.host(), TYPES), "socket\nsymbolic link");
        daemon
    })
}

/// Waits for an answer too, since the daemon's own socket exists before the two paths.
fn restart(daemon: &mut Daemon) {
    daemon.restart();
    daemon.docker(&["version"]).ok();
}

fn shell_in_c_locale(host: &Host, script: &str) -> String {
    Output::of(host.command("sh").args(["-ec", script]).env("LC_ALL", "C")).ok()
}

//! Hetzner's own CSI driver, against a stand-in for the provider. The hosts have no route to the real one.

mod cloud;

use std::fs::File;
use std::process::Child;

use swarm_testkit::{optional, require_command};

use super::*;
use crate::networks::traefik::find_program;
use cloud::Cloud;

/// The ID of a server in another swarm.
const STRANGER: u64 = 99;

/// A running driver.
struct Driver(Child);

impl Driver {
    fn start(program: &Path, cloud: &Cloud, host: &Host, server: u64) -> Self {
        let url = format!("http://{}", cloud.serve(host, server));
        let log = File::create(host.directory().join("driver.log")).expect("a log");
        // The driver asks at each unmount whether the disk is encrypted, which would need the kernel's device mapper.
        let programs = host.directory().display();
        host.strict_shell(&format!(
            "cd {programs}; printf '#!/bin/sh\\nexit 4\\n' >cryptsetup; chmod +x cryptsetup"
        ))
        .ok();
        let mut command = host.command(program);
        command
            .args(["-controller", "-node"])
            .stdout(log.try_clone().expect("a log"))
            .stderr(log)
            .env_clear()
            .envs([
                ("PATH", &*format!("{programs}:/usr/sbin:/usr/bin:/sbin:/bin")),
                ("CSI_ENDPOINT", &format!("unix://{}", plugin::socket(host, "hcloud").display())),
                ("ENABLE_METRICS", "false"),
                ("HCLOUD_TOKEN", "none"),
                ("HCLOUD_ENDPOINT", &url),
                // The address of the metadata service is fixed, so only a proxy leads those requests to the stand-in.
                ("HTTP_PROXY", &url),
            ]);
        Self(command.spawn().expect("start the driver"))
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn create(manager: &Daemon, name: &str) {
    create_volume(manager, &volume(name, "hcloud", "single", "none"));
    await_volume(manager, name, "VolumeID");
}

#[test]
#[ignore = "long: the driver waits 3 s after each attachment"]
fn a_disk_follows_its_task_and_that_of_another_swarm_is_not_deleted() {
    let program = find_program("hcloud-csi-driver");
    let has_tools = || ["losetup", "mkfs.ext4", "blkid"].into_iter().all(require_command);
    // No distribution has a package of it.
    if !(can_run() && optional(program.is_some(), "needs hcloud-csi-driver") && has_tools()) {
        return;
    }
    let program = program.expect("found");
    let cluster = swarm(2);
    let manager = &cluster[0];
    let cloud = Cloud::new(cluster.lab().directory());
    let _drivers =
        [0, 1].map(|it| Driver::start(&program, &cloud, cluster[it].host(), it as u64 + 1));
    let disks = || {
        let project = cloud.project();
        Vec::from_iter(project.disks.values().map(|it| (it.name.clone(), it.server)))
    };
    let await_disk = |node: &Daemon, expect: &str| {
        wait_until(PATIENCE, expect, || {
            let id = node.docker_line("ps --quiet --filter name=^db[.]").ok();
            (node.docker(&["exec", &id, "cat", "/data/log"]).stdout.trim() == expect).then_some(())
        });
    };

    create(manager, "db");
    service(manager, "db", "db", &["--constraint", "node.role==worker"]);
    await_disk(&cluster[1], "node2");
    let flags = "--constraint-rm node.role==worker --constraint-add node.role==manager";
    manager.docker_line(&format!("service update --detach --no-resolve-image {flags} db")).ok();
    await_disk(manager, "node2\nnode1");
    assert_eq!(disks(), [("db".to_owned(), Some(1))]);
    manager.docker_line("service rm db").ok();
    remove(manager, "db");
    assert_eq!(disks(), []);

    let id = cloud.project().add("db", Some(STRANGER));
    create(manager, "db");
    for (hides_servers, expect) in [(false, "a machine outside this swarm"), (true, "has failed")] {
        cloud.project().hides_servers = hides_servers;
        let (status, answer) = request(manager, "DELETE", "/volumes/db", b"");
        assert!(status >= 400 && answer.to_string().contains(expect), "{status} {answer}");
    }
    assert_eq!(request(manager, "DELETE", "/volumes/db?force=1", b"").0, 204);
    assert_eq!(disks(), [("db".to_owned(), Some(STRANGER))]);

    // A disk that was deleted at the provider needs no force.
    cloud.project().hides_servers = false;
    create(manager, "db");
    cloud.project().disks.remove(&id);
    remove(manager, "db");
}

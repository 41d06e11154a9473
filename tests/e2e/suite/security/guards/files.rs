//! Files of the host that plugins, containers and other users would like the daemon to touch or to show.

use serde_json::json;
use swarm_e2e::{IMAGE, PATIENCE, await_output};
use swarm_testkit::{Engine, require_buildkit_client, require_command, wait_until, words};

use super::Site;

#[test]
fn a_link_in_the_path_of_a_plugin_s_socket_deletes_nothing() {
    let Some(site) = Site::start(&[]) else { return };
    site.image("linker", "", &[]);
    let config = json!({
        "entrypoint": ["/bin/ln", "-s", site.outside, "/run/docker/plugins/folder"],
        "interface": { "types": ["docker.volumedriver/1.0"], "socket": "folder/marker" },
    });
    std::fs::write(site.path("linker/config.json"), config.to_string()).expect("write the config");
    site.docker_line(&format!("plugin create linker {}", site.path("linker"))).ok();
    for _ in 0..2 {
        site.docker_line("plugin enable linker").refused();
    }
    assert_eq!(site.sh("find exec -name folder -type l | wc -l"), "1");
    site.assert_outside_is_unchanged("the second start");
}

#[test]
fn copying_runs_nothing_of_the_container() {
    let Some(site) = require_command("xz").then(|| Site::start(&[])).flatten() else { return };
    let traps = "for name in xz unxz gzip unpigz; do
                   rm -f bin/$name; printf '#!/bin/sh\\n: > /ran' > bin/$name; chmod +x bin/$name
                 done; mkfifo etc/nsswitch.conf";
    site.image("traps", traps, &["USER nobody"]);
    site.docker_line("run -d --name traps traps sleep 1000").ok();
    for (program, name) in [("xz", "one"), ("gzip", "two")] {
        site.sh(&format!(
            ": > {name}; tar -c {name} | {program} | docker -H unix://$PWD/docker.sock cp -a - traps:/tmp"
        ));
    }
    site.docker_line("exec traps test -e /tmp/one -a -e /tmp/two -a ! -e /ran").ok();
}

#[test]
fn copying_mounts_nothing_through_a_link_that_comes_and_goes() {
    let Some(site) = Site::start(&[]) else { return };
    site.sh("mkdir protected; echo new > file");
    let swap = format!(
        "echo ready; while :; do mv /a /b; ln -s {} /a; rm /a; mv /b /a; done 2>/dev/null",
        site.outside.display()
    );
    let volume = format!("{}:/a/b/protected:ro", site.path("protected"));
    site.daemon
        .docker(&["run", "-d", "--name", "swaps", "-v", &volume, IMAGE, "sh", "-c", &swap])
        .ok();
    await_output(&site.daemon, &["logs", "swaps"], |text| text.contains("ready"));
    for target in ["/a/b/protected", "/b/b/protected", "/a/b"].iter().cycle().take(30) {
        site.docker_line(&format!("cp {} swaps:{target}/file", site.path("file")));
    }
    site.docker_line("rm -f swaps").ok();
    assert_eq!(site.sh("ls protected"), "");
    site.assert_outside_is_unchanged("the copies");
}

#[test]
fn the_debug_log_shows_no_secret() {
    let Some(site) = Site::start(&["--debug"]) else { return };
    site.docker_line(&format!("swarm init --advertise-addr {}", site.daemon.host().address())).ok();
    site.daemon.docker_given(&["secret", "create", "password", "-"], "known-secret").ok();
    site.docker_line(&format!("service create --name web --secret password {IMAGE} sleep 1000"))
        .ok();
    let log = site.daemon.log();
    assert!(log.contains("DEBUG"));
    for form in ["known-secret", "a25vd24tc2VjcmV0", "107, 110, 111, 119"] {
        assert!(!log.contains(form), "{form}");
    }
}

#[test]
#[ignore = "long: it makes and removes 80,000 directories"]
fn very_deep_directories_do_not_end_the_daemon() {
    let Some(site) = require_buildkit_client().then(|| Site::start(&[])).flatten() else { return };
    // Each round puts a chain of 1,000 directories above those so far.
    let nest = "p=$(printf 'd/%.0s' $(seq 1000)); for top in /tmp /data; do cd $top; mkdir deep
                for round in $(seq 20); do mkdir -p next/$p; mv deep next/$p; mv next deep; done; done";
    site.daemon.docker(&["run", "--name", "deep", "-v", "/data", IMAGE, "sh", "-c", nest]).ok();
    // No path may be as long as theirs, so some of these fail.
    let lines = [
        "diff deep",
        "commit deep",
        "export -o /dev/null deep",
        "cp deep:/data -",
        "system df -v",
        "ps -a --size",
    ];
    for line in lines {
        site.daemon.docker_command(&words(line)).output().expect("docker");
        assert!(site.docker_line("version").success(), "{line}");
    }
    // These are as deep as a path allows.
    site.image("deep", "mkdir -p data/$(printf 'd/%.0s' $(seq 1900))", &[]);
    site.docker_line("run --rm -v /data deep true").ok();
    for step in
        ["COPY --from=deep /data /data".to_owned(), format!("RUN {}", nest.replace('\n', ";"))]
    {
        site.build(&format!(
            "FROM {IMAGE}
WORKDIR /data
{step}"
        ));
        assert!(site.docker_line("version").success(), "{step}");
    }
    site.docker_line("rm -v deep").ok();
    site.docker_line("system prune --all --force").ok();
    wait_until(PATIENCE, "the folders to be removed", || {
        site.sh("find data -maxdepth 8 -name deep || echo changed").is_empty().then_some(())
    });
    site.sh("rm -r deep");
}

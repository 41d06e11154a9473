//! A data root that is copied to a bigger disk, which then takes the place of the original.

use swarm_e2e::{IMAGE, can_run, load_image};
use swarm_testkit::{Daemon, Engine, Lab};

fn beside_data_root(daemon: &Daemon, script: &str) {
    daemon.host().strict_shell(&format!("cd {}/..; {script}", daemon.data_root().display())).ok();
}

fn warns_of_copy(daemon: &Daemon) -> bool {
    daemon.docker_line("info --format {{.Warnings}}").ok().contains("data root was copied")
}

#[test]
fn no_write_stays_in_the_original_unnoticed() {
    if !can_run() {
        return;
    }
    let mut daemon = Daemon::start(Lab::new().host("node"), &[]);
    load_image(&daemon);
    let run = format!("run -d --name db --stop-timeout 0 -v orders:/data {IMAGE} sleep 600");
    daemon.docker_line(&run).ok();

    daemon.stop();
    beside_data_root(&daemon, "mv data original; cp -ax original data");
    let refusal = daemon.refusal_to_restart();
    assert!(refusal.contains("the data root is a copy"), "{refusal}");

    // The operator follows the message.
    beside_data_root(&daemon, "mv data early; mv original data");
    daemon.restart();
    daemon.docker_line("exec db touch /data/late").ok();
    daemon.shut_down();
    beside_data_root(&daemon, "mv data original; cp -ax original data");
    daemon.restart();
    assert!(!warns_of_copy(&daemon));
    assert_eq!(
        daemon.docker_line(&format!("run --rm -v orders:/data {IMAGE} ls /data")).ok(),
        "late"
    );

    // After a reboot, only the copy itself shows that it was made too early.
    daemon.shut_down();
    beside_data_root(&daemon, "mv data complete; mv early data");
    daemon.restart();
    assert!(warns_of_copy(&daemon));
    daemon.shut_down();
    daemon.restart();
    assert!(warns_of_copy(&daemon));
    beside_data_root(&daemon, "rm data/outdated-copy");
    assert!(!warns_of_copy(&daemon));

    // The copy is complete, but the operator starts the daemon on the original once more.
    daemon.shut_down();
    beside_data_root(&daemon, "cp -ax data stale");
    daemon.restart();
    daemon.shut_down();
    beside_data_root(&daemon, "mv data newer; mv stale data");
    daemon.restart();
    assert!(warns_of_copy(&daemon));
}

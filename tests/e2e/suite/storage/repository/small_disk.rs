//! A service whose volume takes more than half of its disk.

use swarm_e2e::{PATIENCE, await_output};
use swarm_testkit::{Engine, wait_until};

use super::{await_backups, create_db, has_tools, sh, swarm};

#[test]
#[ignore = "long: restic reads and writes 110 MB"]
fn a_large_volume_is_backed_up_in_place_and_restored_once_there_is_room() {
    if !has_tools() {
        return;
    }
    let mut cluster = swarm(1);
    cluster[0].stop();
    let disk = cluster[0].data_root().join("volumes").display().to_string();
    sh(&cluster[0], &format!("mount -t tmpfs -o size=200m tmpfs {disk}")).ok();
    cluster[0].restart();
    let manager = &cluster[0];
    wait_until(PATIENCE, "a leader", || manager.docker_line("node ls").success().then_some(()));
    create_db(manager, "first", "");
    // The check against the manifest must count each kind of file as restic restores it.
    let fill = format!(
        "cd {disk}/data/_data; yes | head -c 110000000 >table; ln file twin; ln -s /usr link; mkfifo pipe
         mkdir empty; truncate -s 300M sparse"
    );
    sh(manager, &fill).ok();
    sh(manager, "set_repo").ok();
    let refusal = sh(manager, "swarm volume backup db").refused();
    assert!(
        refusal.contains("give the service a limit such as swarm.backup.max-stop"),
        "{refusal}"
    );
    let accept =
        "docker service update -d --no-resolve-image --label-add swarm.backup.max-stop=1h db";
    sh(manager, &format!("{accept}; swarm volume backup db")).ok();
    let backup = await_backups(manager, "db.1", 1);

    // This writer stands for a service that has resumed.
    let disturbed = format!(
        "while sleep 0.1; do touch {disk}/data/_data/file; done >/dev/null 2>&1 &
         trap \"kill $!\" EXIT; swarm volume backup db"
    );
    assert!(sh(manager, &disturbed).refused().contains("the service resumed"));
    assert_eq!(sh(manager, "restic snapshots --tag slot=db.1 | grep -c slot=").ok(), "1");

    let restore = format!("swarm volume use --yes db {backup}");
    let refusal = sh(manager, &restore).refused();
    assert!(refusal.contains("stay free for the running services"), "{refusal}");

    // The backup lacks the volume that the service has got since.
    let grow = "docker service update --quiet --no-resolve-image --mount-add src=logs,dst=/logs db";
    sh(manager, &format!("rm {disk}/data/_data/table; {grow}; echo kept >{disk}/logs/_data/file"))
        .ok();
    sh(manager, &restore).ok();
    let read = ["exec", "db.1", "sh", "-c", "wc -c </data/table; cat /logs/file"];
    await_output(manager, &read, |said| said == "110000000\nkept");
}

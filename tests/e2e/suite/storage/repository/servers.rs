//! Repositories on servers: S3 and SFTP.

use std::path::Path;

use swarm_testkit::{Daemon, Host, require};

use super::{await_backups, create_db, has_tools, overview, sh, swarm};

fn serve(server: &Host, script: &str) {
    server.strict_shell(&format!("cd {}; {script}", server.directory().display())).ok();
}

/// Opens a repository with `right`, fails to with `wrong`, and gets a file back from it.
fn use_repository(manager: &Daemon, right: &str, wrong: &str, expect: &str) {
    create_db(manager, "first", "");
    sh(manager, &format!("set_ {right} --password-file password")).ok();
    let id = await_backups(manager, "db.1", 1);
    let settings = overview(manager).settings;
    let said = sh(manager, &format!("set_ {wrong} --password-file password")).refused();
    assert!(said.contains("nothing was changed") && said.contains(expect), "{said}");
    assert_eq!(overview(manager).settings, settings);

    let read = format!("docker exec db.1 rm /data/file; swarm volume try db {id} cat /data/file");
    assert_eq!(sh(manager, &read).ok(), "first");
    sh(manager, &format!("swarm volume rm --yes {id}")).ok();
    assert!(overview(manager).shelves.iter().all(|it| it.slot != "db.1"));
}

#[test]
#[ignore = "long: a silent server gets 45 s"]
fn backups_go_to_s3_and_fail_if_it_is_silent() {
    if !has_tools() {
        return;
    }
    let cluster = swarm(1);
    let server = cluster.lab().host("s3");
    serve(
        &server,
        r#"mkdir data; setsid rclone serve s3 --addr :9000 --auth-key key,s/e+cret data >log 2>&1 &
        curl -sS --noproxy '*' --retry 8 --retry-connrefused 127.0.0.1:9000
        printf '# S3\r\nexport AWS_ACCESS_KEY_ID=key\r\nAWS_SECRET_ACCESS_KEY="s/e+cret"\r\nAWS_EC2_METADATA_DISABLED=true' >../right
        sed s/cret/x/ ../right >../wrong"#,
    );
    let flags = |file| format!("s3:http://{}:9000/bucket --env-file {file}", server.address());
    use_repository(&cluster[0], &flags("right"), &flags("wrong"), "signature");

    server.drop_packets("tcp dport 9000 drop");
    let said = sh(&cluster[0], "swarm volume backup db").refused();
    assert!(said.contains("db was not backed up") && said.contains("within 45 s"), "{said}");
}

#[test]
#[ignore = "long: restic runs ten times"]
fn backups_go_to_sftp() {
    if !(has_tools() && require(Path::new("/usr/sbin/sshd").exists(), "needs sshd")) {
        return;
    }
    let cluster = swarm(1);
    let server = cluster.lab().host("sftp");
    let address = server.address();
    serve(
        &server,
        &format!(
            r#"mkdir -p /run/sshd; for key in host right wrong; do ssh-keygen -q -t ed25519 -N '' -f ../$key; done
            printf '%s\n' 'ListenAddress {address}' "HostKey $PWD/../host" 'PidFile none' 'StrictModes no' \
                "AuthorizedKeysFile $PWD/../right.pub" 'AuthenticationMethods publickey' 'Subsystem sftp internal-sftp' >config
            echo "{address} $(cat ../host.pub)" >../known; sed -i 's/$/\r/' ../right ../known
            /usr/sbin/sshd -f $PWD/config -E $PWD/log"#
        ),
    );
    let url = format!("sftp:root@{address}:{}/repo", server.directory().display());
    let flags = |key| format!("{url} --known-hosts known --ssh-key {key}");
    use_repository(&cluster[0], &flags("right"), &flags("wrong"), "Permission denied");
}

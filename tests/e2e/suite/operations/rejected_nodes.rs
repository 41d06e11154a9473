//! Errors of nodes that no manager accepts any more, because their certificate expired or they were removed.

use std::fs;
use std::path::Path;
use std::process::Command;

use swarm_testkit::{Cluster, Engine, Output, require_command, wait_until};

use swarm_e2e::{PATIENCE, await_output, can_run};

/// OpenSSL's configuration for signing as a CA.
const AUTHORITY: &str = "
[ca]
default_ca = mine
[mine]
database = index
new_certs_dir = .
default_md = sha256
rand_serial = yes
policy = any
x509_extensions = node
[any]
organizationName = supplied
organizationalUnitName = supplied
commonName = supplied
[node]
basicConstraints = critical,CA:FALSE
extendedKeyUsage = serverAuth,clientAuth
subjectAltName = DNS:swarm-worker
";

/// Runs `openssl` in this directory and returns its output.
fn openssl(directory: &Path, arguments: &str) -> String {
    let mut command = Command::new("openssl");
    Output::of(command.current_dir(directory).args(arguments.split(' '))).ok()
}

/// Replaces the node certificate in `certificates` with one that expired in January 2020, signed by the root in
/// `directory`.
fn expire(directory: &Path, certificates: &Path) {
    let certificate = certificates.join("swarm-node.crt");
    let print = "x509 -noout -subject -nameopt RFC2253 -in";
    let subject = openssl(directory, &format!("{print} {}", certificate.display()));
    let names = subject.trim_start_matches("subject=").replace(',', "/");
    let new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout node.key";
    openssl(directory, &format!("req -new {new_key} -subj /{names} -out node.csr"));
    fs::write(directory.join("authority.cnf"), AUTHORITY).expect("write a file");
    fs::write(directory.join("index"), "").expect("write a file");
    let validity = "-startdate 20200101000000Z -enddate 20200102000000Z";
    let by = "-config authority.cnf -cert root.crt -keyfile root.key";
    openssl(directory, &format!("ca -batch -notext {by} {validity} -in node.csr -out node.crt"));
    fs::copy(directory.join("node.crt"), certificate).expect("replace the certificate");
    fs::copy(directory.join("node.key"), certificates.join("swarm-node.key"))
        .expect("replace a key");
}

#[test]
fn a_node_reports_its_expired_certificate_and_how_to_rejoin() {
    if !(can_run() && require_command("openssl")) {
        return;
    }
    let mut cluster = Cluster::swarm_of(1, 1);
    let directory = cluster.lab().directory().to_owned();
    let new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout root.key";
    openssl(&directory, &format!("req -x509 {new_key} -subj /CN=mine -days 3650 -out root.crt"));
    let file = |name: &str| directory.join(name).to_str().expect("plain").to_owned();
    let root = file("root.crt");
    let key = file("root.key");
    let rotate = ["swarm", "ca", "--rotate", "--quiet", "--ca-cert", &root, "--ca-key", &key];
    cluster[0].docker(&rotate).ok();

    assert_eq!(cluster[1].stop(), 0);
    expire(&directory, &cluster[1].data_root().join("swarm/certificates"));
    cluster[1].restart();
    let error = ["info", "--format", "{{.Swarm.Error}}"];
    let expect = format!(
        "this node's certificate expired on 2020-01-02, and {}:2377 no longer accepts it: run \"docker swarm leave\", \
         and join again",
        cluster[0].host().address()
    );
    await_output(&cluster[1], &error, |output| output == expect);

    let token = cluster[0].docker(&["swarm", "join-token", "--quiet", "worker"]).ok();
    let remote = format!("{}:2377", cluster[0].host().address());
    cluster[1].docker(&["swarm", "leave"]).ok();
    cluster[1].docker(&["swarm", "join", "--token", &token, &remote]).ok();
    await_output(&cluster[1], &error, |output| output.is_empty());
}

#[test]
fn nodes_removed_while_they_were_off_report_it() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 1);
    cluster[2].kill();
    cluster[3].kill();
    for command in [&["node", "demote", "node3"][..], &["node", "rm", "--force", "node3"]] {
        // Each step of a demotion changes the node. A command in between fails and must be repeated.
        let done = || cluster[0].docker(command).success().then_some(());
        wait_until(PATIENCE, &format!("{command:?}"), done);
    }
    cluster[0].docker(&["node", "rm", "--force", "node4"]).ok();
    for node in [2, 3] {
        cluster[node].restart();
        await_output(&cluster[node], &["info", "--format", "{{.Swarm.Error}}"], |output| {
            output.starts_with("this node was removed from the swarm: run \"docker swarm leave\"")
        });
        cluster[node].docker(&["swarm", "leave", "--force"]).ok();
    }
}

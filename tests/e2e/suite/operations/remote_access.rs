//! The API over TCP: client and server certificates, and refusal of clients without one.

use std::path::Path;
use std::process::Command;

use swarm_testkit::{
    Daemon, Engine, Host, Lab, Output, StockEngine, require_command, swarm_binary,
};

use swarm_e2e::can_run;

#[test]
fn the_api_over_tcp_requires_a_client_certificate() {
    if !(can_run() && require_command("openssl")) {
        return;
    }
    let lab = Lab::new();
    make_certificates(lab.directory());
    let flags: Vec<String> = ["tlscacert=ca.pem", "tlscert=server.pem", "tlskey=server-key.pem"]
        .iter()
        .map(|flag| flag.split_once('=').expect("a flag and its file"))
        .map(|(flag, file)| format!("--{flag}={}", lab.directory().join(file).display()))
        .chain(["--tlsverify".into(), "--host=tcp://0.0.0.0:2376".into()])
        .collect();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let daemon = Daemon::start(lab.host("server"), &flags);
    let user = lab.host("user");

    let version = ["version", "--format", "{{.Server.Os}}"];
    assert_eq!(docker_with_certificate(&user, lab.directory(), "client", &version).ok(), "linux");
    let information = ["info", "--format", "{{.Name}}"];
    assert_eq!(
        docker_with_certificate(&user, lab.directory(), "client", &information).ok(),
        "server"
    );
    for (certificate, why) in [("stranger", "signed by another CA"), ("", "none at all")] {
        let output =
            docker_with_certificate(&user, lab.directory(), certificate, &version).refused();
        assert!(output.contains("tls: ") || output.contains("x509: "), "{why}: {output}");
    }
    let mut plain = user.command("docker");
    let output = Output::of(plain.args(["-H", "tcp://10.77.0.1:2376"]).args(version)).refused();
    assert!(
        output.contains("HTTP request to an HTTPS server") || output.contains("malformed HTTP"),
        "{output}"
    );
    drop(daemon);
}

/// The flags; whether they admit a client without TLS, with TLS but no certificate, and with one; and the warning in
/// `docker info`.
const ACCESS: [(&str, [bool; 3], &str); 6] = [
    ("", [true, false, false], "is accessible on http://"),
    ("--tls=false", [true, false, false], "is accessible on http://"),
    ("--tls", [false, false, true], ""),
    ("--tlsverify", [false, false, true], ""),
    ("--tlsverify=false", [false, true, true], "without TLS client verification"),
    ("--tls --tlsverify=false", [false, true, true], "without TLS client verification"),
];

#[test]
fn tls_flags_control_access_over_tcp() {
    if !(can_run() && require_command("openssl")) {
        return;
    }
    check_access(|host, flags| Box::new(Daemon::start(host, flags)));
}

/// Checks the table itself against dockerd.
#[test]
#[ignore = "long: a wide comparison with stock Docker"]
fn stock_dockerd_admits_the_same_clients() {
    if !(can_run() && require_command("openssl") && require_command("dockerd")) {
        return;
    }
    check_access(|host, flags| Box::new(StockEngine::start(host, flags)));
}

fn check_access(start: impl Fn(Host, &[&str]) -> Box<dyn Engine>) {
    let lab = Lab::new();
    make_certificates(lab.directory());
    let user = lab.host("user");
    let file = |flag: &str, name: &str| format!("{flag}={}", lab.directory().join(name).display());
    let own = [
        file("--tlscacert", "ca.pem"),
        file("--tlscert", "server.pem"),
        file("--tlskey", "server-key.pem"),
    ];
    let client = [file("--tlscert", "client.pem"), file("--tlskey", "client-key.pem")];
    let nothing = ["--tlscert=", "--tlskey="].map(str::to_owned);
    let is_admitted = |host: &Host, address: &str, certificate: Option<&[String; 2]>| {
        let mut command = host.command("docker");
        command.env("DOCKER_CONFIG", lab.directory().join("docker-config"));
        command.args(["-H", address]);
        if let Some(certificate) = certificate {
            // The server's identity does not matter here.
            command.args(["--tlsverify=false", &own[0]]).args(certificate);
        }
        Output::of(command.args(["version", "--format", "{{.Server.Os}}"])).success()
    };
    for (number, (flags, expect, warning)) in ACCESS.into_iter().enumerate() {
        let flags = flags.split_whitespace().chain(own.iter().map(String::as_str));
        let flags: Vec<&str> = flags.chain(["--host=tcp://:2375"]).collect();
        let engine = start(lab.host(&format!("server{number}")), &flags);
        let found = [None, Some(&nothing), Some(&client)]
            .map(|certificate| is_admitted(engine.host(), "tcp://127.0.0.1:2375", certificate));
        assert_eq!(found, expect, "{flags:?}");
        // The flag names no host, so the daemon listens on this machine only.
        let address = format!("tcp://{}:2375", engine.host().address());
        for certificate in [None, Some(&client)] {
            assert!(!is_admitted(&user, &address, certificate), "{flags:?}");
        }
        let output = engine.docker(&["info", "--format", "{{json .Warnings}}"]).ok();
        assert_eq!(output.contains("API is accessible on"), !warning.is_empty(), "{output}");
        assert!(output.contains(warning), "{output}");
    }
}

#[test]
fn tls_variables_in_the_environment_do_not_allow_plain_http() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let host = lab.host("server");
    let mut command = host.command(swarm_binary());
    command.env("DOCKER_TLS_VERIFY", "1").env("DOCKER_CERT_PATH", "/nowhere");
    let refused = Output::of(command.args(["daemon", "--host=tcp://:2375"])).refused();
    assert!(refused.contains("could not read TLS file /nowhere/ca.pem"), "{refused}");
}

fn docker_with_certificate(
    user: &Host,
    directory: &Path,
    certificate: &str,
    arguments: &[&str],
) -> Output {
    let mut command = user.command("docker");
    command.env("DOCKER_CONFIG", directory.join("docker-config"));
    command.args(["-H", "tcp://10.77.0.1:2376"]);
    command.arg("--tlsverify").arg("--tlscacert").arg(directory.join("ca.pem"));
    if certificate.is_empty() {
        command.args(["--tlscert", "", "--tlskey", ""]);
    } else {
        command.arg("--tlscert").arg(directory.join(format!("{certificate}.pem")));
        command.arg("--tlskey").arg(directory.join(format!("{certificate}-key.pem")));
    }
    Output::of(command.args(arguments))
}

/// Creates two CAs. The first one signs the client's certificate and the server's, which is valid for a lab's first
/// three hosts. The second one signs the certificate `stranger`.
pub(crate) fn make_certificates(directory: &Path) {
    let openssl = |arguments: &str| {
        let mut command = Command::new("openssl");
        Output::of(command.current_dir(directory).args(arguments.split_whitespace())).ok();
    };
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";
    for ca in ["ca", "other"] {
        openssl(&format!(
            "req -x509 {key} -keyout {ca}-key.pem -out {ca}.pem -days 2 -subj /CN={ca}"
        ));
    }
    let hosts = "IP:10.77.0.1,IP:10.77.0.2,IP:10.77.0.3";
    let extensions = format!("subjectAltName={hosts}\nextendedKeyUsage=serverAuth,clientAuth\n");
    std::fs::write(directory.join("extensions"), extensions).expect("write the extensions");
    for (name, ca) in [("server", "ca"), ("client", "ca"), ("stranger", "other")] {
        openssl(&format!("req -new {key} -keyout {name}-key.pem -out {name}.csr -subj /CN={name}"));
        // Without extensions, OpenSSL before 3.2 makes certificates of version 1, as many users have them.
        let extensions = if name == "server" { "-extfile extensions" } else { "" };
        openssl(&format!(
            "x509 -req -in {name}.csr -CA {ca}.pem -CAkey {ca}-key.pem -CAcreateserial -days 2 \
             {extensions} -out {name}.pem"
        ));
    }
}

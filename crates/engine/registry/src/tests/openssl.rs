//! Certificates and keys as `openssl` makes them, against its own server.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::auth::RegistryAuth;
use crate::endpoint::Endpoint;
use crate::failure::Failure;
use crate::remote::Remote;

const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P384: &str = "ec -pkeyopt ec_paramgen_curve:P-384";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";
const NAMED: &str = "subjectAltName=IP:127.0.0.1";

/// An authority in a directory, with the certificates that it has issued.
struct Authority(TempDir);

/// A process that ends with this value.
struct Server(Child);

impl Authority {
    fn new(key: &str) -> Self {
        let authority = Self(TempDir::new().expect("a directory"));
        authority.run(&format!(
            "req -x509 -newkey {key} -nodes -keyout ca.key -out ca.crt -subj /CN=ca"
        ));
        authority
    }

    /// Writes `NAME.cert` and `NAME.key`. Without extensions, OpenSSL before 3.2 writes version 1.
    fn issue(self, name: &str, key: &str, hash: &str, extensions: &str) -> Self {
        self.run(&format!("req -newkey {key} -nodes -keyout {name}.key -out csr -subj /CN={name}"));
        std::fs::write(self.0.path().join("extensions"), extensions).expect("write");
        let more = if extensions.is_empty() { "" } else { "-extfile extensions" };
        self.run(&format!(
            "x509 -req -in csr -CA ca.crt -CAkey ca.key -set_serial 1 -{hash} -out {name}.cert {more}"
        ));
        self
    }

    fn run(&self, arguments: &str) {
        let output = self.command(arguments).output().expect("openssl");
        assert!(output.status.success(), "{arguments}: {output:?}");
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new("openssl");
        command.current_dir(self.0.path()).args(arguments.split_whitespace());
        command
    }

    /// Connects to a server with `server.cert`, and with these files in `certs.d`; returns the error, or nothing.
    async fn connect(&self, options: &str, files: &[&str], verify: bool) -> String {
        let serve = "s_server -www -accept 127.0.0.1:0 -cert server.cert -key server.key";
        let mut command = self.command(&format!("{serve} {options}"));
        command.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut server = Server(command.spawn().expect("openssl"));
        let mut lines = BufReader::new(server.0.stdout.as_mut().expect("a pipe")).lines();
        let address =
            lines.find_map(|line| line.expect("a line").strip_prefix("ACCEPT ").map(str::to_owned));
        let address = address.expect("the server listens");
        let certificates = super::directory_for(&address);
        for file in files {
            let copy = certificates.path().join(&address).join(file);
            std::fs::copy(self.0.path().join(file), copy).expect("copy");
        }
        let endpoint = Endpoint { verify, ..Endpoint::secure(address) };
        let remote = match Remote::new(&endpoint, certificates.path(), "", &RegistryAuth::Anonymous)
        {
            Ok(remote) => remote,
            Err(error) => return error.to_string(),
        };
        match remote.log_in().await {
            Ok(()) => String::new(),
            Err(problem) => Failure::at(problem, &remote).error.to_string(),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
async fn servers_that_go_accepts_are_accepted() {
    if !swarm_testkit::require_command("openssl") {
        return;
    }
    let as_authority = format!("{NAMED}\nbasicConstraints=CA:TRUE");
    for (authority_key, key, hash, extensions, options) in [
        (P521, P521, "sha512", NAMED, "-tls1_3"),
        (P521, P521, "sha256", NAMED, "-tls1_2 -groups P-521"),
        (P384, P256, "sha512", NAMED, ""),
        (P256, P256, "sha512", &as_authority, ""),
    ] {
        let authority = Authority::new(authority_key).issue("server", key, hash, extensions);
        let error = authority.connect(options, &["ca.crt"], true).await;
        assert_eq!(error, "", "{key} {hash} {extensions}");
    }
    let insecure = Authority::new(P256).issue("server", P256, "sha256", "");
    assert_eq!(insecure.connect("", &[], false).await, "");
}

#[tokio::test]
async fn a_refused_server_is_explained() {
    if !swarm_testkit::require_command("openssl") {
        return;
    }
    let weak = "-cipher DEFAULT@SECLEVEL=0";
    for (key, hash, extensions, options, expect) in [
        (P256, "sha256", "", "", "relies on legacy Common Name field, use SANs instead"),
        (P256, "sha1", NAMED, weak, "such as SHA-1; issue the certificate again"),
        ("rsa:1024", "sha256", NAMED, weak, "RSA key of fewer than 2048 bits"),
        (P256, "sha256", NAMED, "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA", "with ECDHE and AES-GCM"),
    ] {
        let authority = Authority::new(P256).issue("server", key, hash, extensions);
        let error = authority.connect(options, &["ca.crt"], true).await;
        assert!(error.contains(expect), "{expect}: {error}");
    }
    let authority = Authority::new(P521).issue("server", P256, "sha512", NAMED);
    let impostor = Authority::new(P521);
    std::fs::copy(impostor.0.path().join("ca.crt"), authority.0.path().join("ca.crt"))
        .expect("copy");
    let error = authority.connect("", &["ca.crt"], true).await;
    assert!(error.contains("unknown authority with the name of a trusted one"), "{error}");
}

#[tokio::test]
async fn client_certificates_that_go_accepts_are_sent() {
    if !swarm_testkit::require_command("openssl") {
        return;
    }
    let authority = Authority::new(P256).issue("server", P256, "sha256", NAMED);
    let authority = authority.issue("b", P521, "sha256", "");
    // The first certificate is for another server.
    authority
        .run(&format!("req -x509 -newkey {P256} -nodes -keyout a.key -out a.cert -subj /CN=a"));
    let demand = "-Verify 1 -verify_return_error -CAfile ca.crt";
    let all = ["ca.crt", "a.cert", "a.key", "b.cert", "b.key"];
    assert_eq!(authority.connect(demand, &all, true).await, "");
    assert_ne!(authority.connect(demand, &all[..3], true).await, "");

    authority.run("pkey -in b.key -out a.key");
    let error = authority.connect(demand, &all, true).await;
    assert!(error.ends_with("a.key: private key does not match public key"), "{error}");
    authority.run("pkey -in b.key -out a.key -aes128 -passout pass:secret");
    let error = authority.connect(demand, &all, true).await;
    assert!(error.contains("a.key: it has a passphrase"), "{error}");
}

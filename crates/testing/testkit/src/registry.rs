//! A real registry (package docker-registry) on a host.

use std::net::{Ipv4Addr, TcpStream};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use serde_json::json;

use crate::{Host, wait_until};

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a registry without TLS, which stops with the host. Returns the directory of its content.
pub fn start_registry(host: &Host, port: u16, htpasswd: Option<&str>) -> PathBuf {
    let directory = host.directory().join(format!("registry-{port}"));
    std::fs::create_dir_all(&directory).expect("make the registry's directory");
    let mut config = json!({
        "version": 0.1,
        "storage": { "filesystem": { "rootdirectory": directory.join("data") } },
        "http": { "addr": format!("0.0.0.0:{port}") },
    });
    if let Some(htpasswd) = htpasswd {
        let path = directory.join("htpasswd");
        std::fs::write(&path, htpasswd).expect("write the passwords");
        config["auth"] = json!({ "htpasswd": { "realm": "registry", "path": path } });
    }
    let path = directory.join("config.yml");
    // JSON is valid YAML.
    std::fs::write(&path, config.to_string()).expect("write the registry's settings");
    let mut command = host.command("docker-registry");
    command.arg("serve").arg(path);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    drop(command.spawn().expect("start the registry"));
    wait_until(START_TIMEOUT, "the registry", || {
        host.in_network(|| TcpStream::connect((Ipv4Addr::LOCALHOST, port))).ok()
    });
    directory.join("data")
}

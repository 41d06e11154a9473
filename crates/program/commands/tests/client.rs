//! Tests the client as a user sees it, without a daemon. These tests run on every system that has a client.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Our crates that the client may link. A new one must build on macOS, and must not bring a node's code along.
const CLOSURE: &str = "access base blocking boxed ca client commands dashboard deploy docker-values folder-bundle history \
    http http-client project proto repository request-path setup slot-copies status store task-rules template tls";

/// Whether the command has succeeded, and all that it has printed.
fn swarm(line: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_swarm-client"));
    let output = command.args(line.split(' ')).env_clear().output().expect("it starts");
    let text = String::from_utf8_lossy_owned([output.stdout, output.stderr].concat());
    (output.status.success(), text)
}

#[test]
fn links_none_of_a_nodes_crates() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../Cargo.toml");
    let workspace = std::fs::read_to_string(&root).expect("the workspace");
    let mut found = BTreeSet::new();
    let mut open = vec!["commands".to_owned()];
    while let Some(name) = open.pop() {
        let start = format!("swarm-{name} = {{ path = \"");
        let path = workspace.lines().find_map(|line| line.strip_prefix(&start)?.split('"').next());
        let manifest = root.with_file_name(path.expect("a crate")).join("Cargo.toml");
        let manifest = std::fs::read_to_string(manifest).expect("a manifest");
        let tables = manifest.split("\n[").filter(|it| !it.starts_with("dev-dependencies"));
        let keys = tables.flat_map(str::lines).filter_map(|line| line.strip_prefix("swarm-"));
        if found.insert(name) {
            open.extend(keys.filter_map(|key| key.split([' ', '.']).next()).map(str::to_owned));
        }
    }
    assert_eq!(Vec::from_iter(found).join(" "), CLOSURE);
}

#[test]
fn calls_itself_swarm() {
    for (line, expected) in [
        ("--help", "Usage: swarm <COMMAND>"),
        ("help volume ls", "Usage: swarm volume ls"),
        ("version", concat!("swarm version ", env!("CARGO_PKG_VERSION"), " (client)")),
        ("-v", "swarm version "),
        ("completion zsh", "#compdef swarm\n"),
    ] {
        let (is_ok, text) = swarm(line);
        assert!(is_ok && text.contains(expected) && !text.contains("swarm-client"), "{text}");
    }
}

#[test]
fn says_where_other_commands_run() {
    for (line, expected) in [
        ("daemon --debug", "runs on each node"),
        ("help takeover", "runs on the node itself"),
        ("demo", "runs on a Linux machine"),
        ("manage token://a", "standalone Swarm"),
        ("-f a.yaml up", "use \"swarm deploy\""),
        ("statsu", "'status'"),
        ("env -H tcp://a --tlscacert other.pem", "ca.pem, cert.pem and key.pem"),
    ] {
        let (is_ok, text) = swarm(line);
        assert!(!is_ok && text.contains(expected), "{line}: {text}");
    }
}

#[test]
fn prints_variables_for_a_shell() {
    let expected = "export DOCKER_HOST='tcp://a:1'\nunset DOCKER_CONTEXT\nexport DOCKER_TLS_VERIFY=1\n\
                    export DOCKER_CERT_PATH=/.docker\n";
    let line = "env -H tcp://a:1 --tlscacert /.docker/ca.pem --tlscert /.docker/cert.pem --tlskey /.docker/key.pem";
    assert_eq!(swarm(line), (true, expected.to_owned()));
}

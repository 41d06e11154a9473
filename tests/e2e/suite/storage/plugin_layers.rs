//! Managed plugins with several layers, which only other tools than Docker make.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use swarm_e2e::can_run;
use swarm_testkit::{Daemon, Engine, Lab, require_command, start_registry};

/// An archive of files with their contents. A content that begins with `/` makes a link.
pub(crate) fn layer(files: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(0);
        if content.starts_with('/') {
            header.set_entry_type(tar::EntryType::Symlink);
            archive.append_link(&mut header, name, content).expect("a link");
        } else {
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, content.as_bytes()).expect("a file");
        }
    }
    archive.into_inner().expect("an archive")
}

/// Writes the plugin `NAME:1` into the directory of a registry.
pub(crate) fn publish(registry: &Path, name: &str, layers: &[Vec<u8>]) {
    let write = |path: String, content: &[u8]| {
        let path = registry.join("docker/registry/v2").join(path);
        fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
        fs::write(path, content).expect("a file");
    };
    let add = |directory: &str, kind: &str, content: &[u8]| {
        let hex = hex::encode(Sha256::digest(content));
        let digest = format!("sha256:{hex}");
        write(format!("blobs/sha256/{}/{hex}/data", &hex[..2]), content);
        write(format!("repositories/{name}/{directory}/sha256/{hex}/link"), digest.as_bytes());
        json!({ "mediaType": format!("application/vnd.docker.{kind}"), "digest": digest, "size": content.len() })
    };
    let interface = json!({ "types": ["docker.volumedriver/1.0"], "socket": "test.sock" });
    let config = json!({ "entrypoint": ["/none"], "interface": interface }).to_string();
    let layers: Vec<Value> =
        layers.iter().map(|layer| add("_layers", "image.rootfs.diff.tar", layer)).collect();
    let kind = "distribution.manifest.v2+json";
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": format!("application/vnd.docker.{kind}"),
        "config": add("_layers", "plugin.v1+json", config.as_bytes()),
        "layers": layers,
    });
    let manifest = add("_manifests/revisions", kind, manifest.to_string().as_bytes());
    let digest = manifest["digest"].as_str().expect("a digest");
    write(format!("repositories/{name}/_manifests/tags/1/current/link"), digest.as_bytes());
}

#[test]
fn the_layers_of_a_plugin_make_one_root() {
    if !(can_run() && require_command("docker-registry")) {
        return;
    }
    let daemon = Daemon::start(Lab::new().host("node"), &[]);
    let registry = start_registry(daemon.host(), 5000, None);
    let outside = daemon.host().directory().join("outside");
    fs::create_dir(&outside).expect("a directory");
    let link = outside.to_str().expect("a plain path");
    let lower = [("a/kept", "1"), ("a/gone", "1"), ("b/hidden", "1"), ("c", "1"), ("link", link)];
    let upper =
        [("a/.wh.gone", ""), ("b/.wh..wh..opq", ""), ("b/new", "2"), ("c", "2"), ("link/x", "2")];
    publish(&registry, "first", &[layer(&lower), layer(&upper), layer(&upper)]);

    // The second round installs what the first has pushed.
    for (remote, alias) in [("first", "second"), ("second", "third")] {
        let remote = format!("127.0.0.1:5000/{remote}:1");
        let alias = format!("127.0.0.1:5000/{alias}:1");
        daemon
            .docker_line(&format!(
                "plugin install --disable --grant-all-permissions --alias {alias} {remote}"
            ))
            .ok();
        let root = daemon.data_root().join("plugins/*/content-*/rootfs");
        let files = format!("cd {} && grep . $(find * ! -type d | sort)", root.display());
        assert_eq!(daemon.host().shell(&files).ok(), "a/kept:1\nb/new:2\nc:2\nlink/x:2");
        daemon.docker_line(&format!("plugin push {alias}")).ok();
        daemon.docker_line(&format!("plugin rm {alias}")).ok();
    }
    assert!(!outside.join("x").exists());
    publish(&registry, "empty", &[]);
    let refusal = daemon
        .docker_line("plugin install --grant-all-permissions 127.0.0.1:5000/empty:1")
        .refused();
    assert!(refusal.contains("no layers"), "{refusal}");
}

//! Carries a node's images, volumes and containers to the other daemon.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};
use serde_json::Value;
use swarm_base::{file, terminal};
use swarm_http::percent::encoded;
use swarm_overlay::Overlays;
use swarm_takeover::{Item, Options, SharedVolumes, Side, Takeover, Verdict, image_tags};

use crate::Flags;
use crate::api::Api;
use crate::dialog::{say, size};
use crate::engine::planned;

/// Why the volumes can't go to this side.
pub(crate) fn obstacles(flags: &Flags, options: &Options, to: Side) -> anyhow::Result<Vec<String>> {
    let volumes = SharedVolumes(options);
    let mut obstacles = volumes.obstacles(to)?;
    let (needed, free) = volumes.space(to)?;
    if needed > free && !flags.ignore_space {
        obstacles.push(format!(
            "a copy of the volumes needs {}, and {} are free",
            size(needed),
            size(free)
        ));
    }
    Ok(obstacles)
}

/// Keeps volumes that the user has removed from coming back.
pub(crate) fn set_aside_orphans(options: &Options, to: Side) -> anyhow::Result<()> {
    for path in SharedVolumes(options).set_aside_orphans(to)? {
        say(&format!("note: {} is the old copy of a volume that was removed", path.display()));
    }
    Ok(())
}

/// Whether a container of our daemon runs, which it can do without the daemon.
pub(crate) fn has_shims(options: &Options, exec_root: &Path) -> bool {
    let is_own = |argument: &str| {
        [exec_root, &options.data_root].iter().any(|root| Path::new(argument).starts_with(root))
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().any(|process| {
        let read = |name| std::fs::read_to_string(process.path().join(name)).unwrap_or_default();
        read("comm").trim() == "swarm-shim" && read("cmdline").split('\0').any(is_own)
    })
}

/// Moves the data of a stopped dockerd. Returns whether all has moved. A volume that stays is an error.
pub(crate) fn take(options: &Options) -> anyhow::Result<bool> {
    let takeover = Takeover::plan(options)?;
    let stays = |item: &Item| matches!(item.verdict, Verdict::Stays(_));
    let mut left: Vec<Item> = takeover.items().filter(|item| stays(item)).cloned().collect();
    takeover.run(|item| {
        if stays(item) {
            left.push(item.clone())
        } else {
            say(&format!("moved {} {}", item.kind, item.name))
        }
    });
    left.iter().for_each(|item| terminal::text(&planned(item)));
    if let Some(volume) = left.iter().find(|item| item.kind == "volume") {
        bail!("volume {} did not move", volume.name);
    }
    Ok(left.is_empty())
}

/// Saves the tagged images that a stopped dockerd lacks.
pub(crate) fn save_images(options: &Options, ours: &mut Api) -> anyhow::Result<()> {
    let known = image_tags(options)?;
    let mut names = Vec::new();
    for image in ours.get::<Vec<Value>>("/images/json")? {
        let tags = image["RepoTags"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let is_new = |tag: &&str| {
            !tag.starts_with('<') && known.get(*tag).is_none_or(|id| image["Id"] != **id)
        };
        names.extend(tags.filter(is_new).map(|tag| format!("names={}", encoded(tag))));
    }
    if !names.is_empty() {
        say("Saving the images that dockerd lacks");
        let archive = File::options()
            .create(true)
            .write(true)
            .truncate(true)
            .mode(0o600)
            .open(archive(options))?;
        ours.download(&format!("/images/get?{}", names.join("&")), archive)
            .context("saving images")?;
    }
    Ok(())
}

/// Copies the volumes to dockerd, and removes the tunnels and ingress ports of a daemon that was killed.
pub(crate) fn give_back(options: &Options, exec_root: &Path) -> anyhow::Result<()> {
    SharedVolumes(options).give_back(|name| say(&format!("moved volume {name}")))?;
    Overlays::remove_leftovers(exec_root.join("routers"));
    Ok(file::remove(&exec_root.join("gossip.json"))?)
}

/// Loads the saved images into dockerd. Returns whether it has all.
pub(crate) fn load_images(options: &Options, socket: &Path) -> bool {
    let archive = archive(options);
    let mut load = Command::new("docker");
    load.arg(format!("--host=unix://{}", socket.display()))
        .args(["load", "--quiet", "--input"])
        .arg(&archive);
    let is_loaded =
        !archive.exists() || load.stdin(Stdio::null()).status().is_ok_and(|it| it.success());
    if !is_loaded {
        say(&format!(
            "warning: dockerd lacks images; run `docker load --input {}`",
            archive.display()
        ));
    }
    is_loaded && discard_images(options).is_ok()
}

pub(crate) fn discard_images(options: &Options) -> std::io::Result<()> {
    file::remove(&archive(options))
}

fn archive(options: &Options) -> PathBuf {
    options.data_root.join("takeover-images.tar")
}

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
use swarm_takeover::{Item, Options, SharedVolumes, Side, Takeover, Verdict, image_ids};

use crate::api::Api;
use crate::dialog::{say, size};
use crate::engine::planned;
use crate::{Flags, daemon};

/// Why the volumes can't go to this side.
pub(crate) fn obstacles(flags: &Flags, options: &Options, to: Side) -> anyhow::Result<Vec<String>> {
    let volumes = SharedVolumes(options);
    let clash = |name| {
        format!(
            "{} has another volume with the name {name}; remove one of the two",
            daemon::name(to)
        )
    };
    let mut obstacles: Vec<String> = volumes.clashes(to).into_iter().map(clash).collect();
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

/// Saves the tagged images that a stopped dockerd lacks, and stops our containers, which would outlive the daemon.
pub(crate) fn prepare_return(options: &Options, ours: &mut Api) -> anyhow::Result<()> {
    let known = image_ids(options)?;
    let images: Vec<Value> = ours.get("/images/json")?;
    let new =
        images.iter().filter(|image| image["Id"].as_str().is_some_and(|id| !known.contains(id)));
    let tags =
        new.filter_map(|image| image["RepoTags"].as_array()).flatten().filter_map(Value::as_str);
    let names: Vec<String> = tags
        .filter(|tag| !tag.starts_with('<'))
        .map(|tag| format!("names={}", encoded(tag)))
        .collect();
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
    for container in ours.get::<Vec<Value>>("/containers/json")? {
        ours.post(
            &format!("/containers/{}/stop", container["Id"].as_str().unwrap_or_default()),
            None,
        )?;
    }
    Ok(())
}

/// Copies the volumes to dockerd, and frees the tunnels and ingress ports for it. Our daemon must be stopped.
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
